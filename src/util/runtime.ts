/** Detects JavaScript runtimes whose rules differ from those of Node.js. */

const globals = globalThis as { navigator?: { userAgent?: string } }

/**
 * Whether this is workerd, the runtime of Cloudflare Workers. There, concurrent requests share modules, but each timer and socket belongs
 * to the request or Durable Object that created it, and ends with it. The first condition keeps Node.js from loading its `navigator`.
 */
export const IS_WORKERD = 'WebSocketPair' in globalThis && globals.navigator?.userAgent === 'Cloudflare-Workers'

/** Whether this is Node.js itself, and not a runtime that implements its modules. */
export const IS_NODE = !(IS_WORKERD || 'Deno' in globalThis || 'Bun' in globalThis)
