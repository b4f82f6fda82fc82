// @ts-check
/** Uses a GLIDE client with default logging. The test checks the output, and that the library's connection does not prevent the exit. */
const glide = require('@valkey/valkey-glide')
const halocksmith = require('halocksmith')

const { PORT = '' } = process.env

// GLIDE prints an error only if a reply arrives during the exit. A client that is still open shows that risk on every run.
/** @type {object[]} */
const clients = []
const createClient = glide.GlideClient.createClient.bind(glide.GlideClient)
glide.GlideClient.createClient = async (options) => {
  const client = await createClient(options)
  clients.push(client)
  return client
}
process.on('exit', () => {
  if (clients.some((client) => !Reflect.get(client, 'isClosed'))) console.log('a client is still open')
})

async function main() {
  const client = await glide.GlideClient.createClient({ addresses: [{ host: '127.0.0.1', port: Number(PORT) }], requestTimeout: 2_000 })
  const locksmith = halocksmith.createLocksmith({ client })
  const lock = await locksmith.acquire('k')
  await lock.release()
  client.close()
}

void main()
