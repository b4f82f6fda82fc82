// @ts-check
/** Uses a GLIDE client with default logging. The test checks the output, and that the library's connection does not prevent the exit. */
const glide = require('@valkey/valkey-glide')
const halocksmith = require('halocksmith')

const { PORT = '' } = process.env

async function main() {
  const client = await glide.GlideClient.createClient({ addresses: [{ host: '127.0.0.1', port: Number(PORT) }], requestTimeout: 2_000 })
  const locksmith = halocksmith.createLocksmith({ client })
  const lock = await locksmith.acquire('k')
  await lock.release()
  client.close()
}

void main()
