/** The Redis libraries that have an adapter, for error messages. The adapters themselves are loaded on demand. */

export const SUPPORTED_CLIENTS = 'a client of redis, @redis/client, ioredis, iovalkey or @valkey/valkey-glide'
