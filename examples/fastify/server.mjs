import Fastify from 'fastify'
import { createLocksmith, isLockError } from 'halocksmith'

const app = Fastify({ keepAliveTimeout: 5_000 })
const locksmith = createLocksmith({ url: process.env.REDIS_URL })
const running = new Set()
app.addHook('onClose', () => Promise.allSettled(running).then(() => locksmith.close()))

app.post('/reports/:id', async ({ params }, reply) => {
  const job = locksmith.tryUsing(`report:${params.id}`, () => `report ${params.id}`)
  running.add(job)
  try {
    const result = await job
    return result.ran ? result.value : reply.code(409).send('The report is already being generated.')
  } catch (error) {
    if (!isLockError(error)) throw error
    console.error(error)
    return reply.code(503).send()
  } finally {
    running.delete(job)
  }
})

for (const signal of ['SIGTERM', 'SIGINT']) process.on(signal, () => app.close())
await app.listen({ port: 3000 })
