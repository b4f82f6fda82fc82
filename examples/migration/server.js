import { createServer } from 'node:http'
import { createLocksmith } from 'halocksmith'
import { migrate } from './migrate.js'

const instance = process.argv[2]

const locksmith = createLocksmith({ url: process.env.DATABASE_URL || 'file:.locks' })
await locksmith.using('migration', { waitMs: 600_000 }, () => migrate(instance))
await locksmith.close()

const server = createServer((_request, response) => response.end('Hello.\n'))
server.listen(0, () => console.log(`${instance}: listening at http://localhost:${server.address().port}`))

for (const signal of ['SIGTERM', 'SIGINT']) process.on(signal, () => server.close())
