import { expect, type TestContext, test } from 'vitest'
import type { Raw } from '../../support/clients/libraries.js'
import { type Selecting, waysToSelect } from '../../support/clients/selecting.js'
import { type Lab, type OwnServer, useLabs } from '../../support/faults/lab.js'
import { until } from '../../support/util/until.js'
import { ONE_PER_ADAPTER } from '../adapters.js'

/** C13: the program selects another database on the client that it has passed to a locksmith. */

const openLab = useLabs()

const CASES = ONE_PER_ADAPTER.flatMap(({ name, connect }) =>
  Object.entries(waysToSelect(name)).map(([way, select]) => ({ name, way, select, connect })),
)
type Case = (typeof CASES)[number]

const HOME = 5

/** The databases in which there are keys with a prefix. */
const WHERE = `local found = {}
for database = 0, 15 do
  redis.call('SELECT', database)
  if #redis.call('KEYS', ARGV[1]) > 0 then found[#found + 1] = database end
end
return found`

const databasesOf = (lab: Lab): Promise<unknown> => lab.redis.command('EVAL', WHERE, 0, `${lab.keys.prefix}*`)

async function openTheirs(context: TestContext, connect: Case['connect'], own?: OwnServer): Promise<{ lab: Lab; raw: Raw }> {
  const lab = await openLab(context, own)
  const { raw, dispose } = await connect(lab.proxy.port)
  context.onTestFinished(dispose)
  return { lab, raw }
}

/** Another program that did the same, past the proxy. */
async function openSecond(lab: Lab, { connect, select }: Pick<Case, 'connect' | 'select'>, context: TestContext) {
  const { raw, dispose } = await connect(lab.server.port)
  context.onTestFinished(dispose)
  await select(raw, HOME)
  return lab.locksmith({ client: raw })
}

test.concurrent.for(CASES)('$name, by $way: when its connection was dropped, locks stay there', async (one, context) => {
  const { lab, raw } = await openTheirs(context, one.connect)
  await one.select(raw, HOME)
  const locksmith = await lab.locksmith({ client: raw, ttlMs: 9_000 })
  const second = await openSecond(lab, one, context)
  const [mine, theirs] = [await locksmith.acquire(lab.name), await second.acquire('theirs')]
  lab.proxy.blackHole(() => true)
  expect(await locksmith.acquire('theirs', { waitMs: 6_000 }).catch(({ code }) => code)).toBe('LOCK_TIMEOUT')
  await mine.extend()
  expect(await second.tryAcquire(lab.name)).toBeNull()
  expect(await databasesOf(lab)).toEqual([HOME])
  expect([await mine.release(), await theirs.release()]).toEqual([{ released: true }, { released: true }])
  expect(lab.diary.all('lost')).toEqual([])
  await locksmith.close()
})

test.concurrent.for(CASES)('$name, by $way: while a lock is held, it and all others stay', async (one, context) => {
  const { lab, raw } = await openTheirs(context, one.connect)
  const locksmith = await lab.locksmith({ client: raw, ttlMs: 3_000 })
  const other = await lab.locksmith({ direct: true })
  const lock = await locksmith.acquire(lab.name)
  await one.select(raw, HOME)
  await lab.proxy.onCommand(lab.carries('R'), 'pass').hit(2)
  await lock.extend()
  expect([await other.tryAcquire(lab.name), await locksmith.tryAcquire(lab.name)]).toEqual([null, null])
  const later = await locksmith.acquire('later')
  // The library connects to the database that it knows of.
  lab.proxy.cut()
  expect(await other.tryAcquire('later')).toBeNull()
  expect((await locksmith.query()).held.map(({ name }) => name).sort()).toEqual(['later', lab.name].sort())
  expect(await databasesOf(lab)).toEqual([0])
  expect([await lock.release(), await later.release()]).toEqual([{ released: true }, { released: true }])
  expect(lab.diary.all('lost')).toEqual([])
  await locksmith.close()
})

test.concurrent.for(ONE_PER_ADAPTER)(
  '$name: while its owner blocks the connection, the first lock is taken there',
  async ({ name, connect }, context) => {
    const lab = await openLab(context, {})
    const { raw, dispose } = await connect(lab.server.port)
    context.onTestFinished(dispose)
    const locksmith = await lab.locksmith({ client: raw })
    // It has taken down which connection it is.
    await until(async () => (await lab.redis.clientList()).some(({ fields }) => /^client/.test(fields.cmd ?? '')))
    await (waysToSelect(name)['a plain command'] as Selecting)(raw, HOME)
    blockOn(raw, 'no job')
    const lock = await locksmith.acquire(lab.name)
    expect(await databasesOf(lab)).toEqual([HOME])
    expect(await lock.release()).toEqual({ released: true })
    await locksmith.close()
  },
)

/** As a worker that waits for its next job. */
function blockOn(raw: Raw, list: string): void {
  const words = ['BLPOP', list, '0']
  if (raw.send_command) return void raw.send_command('blpop', words.slice(1), () => {})
  const reply = raw.customCommand ? raw.customCommand(words) : raw.call ? raw.call(...words) : raw.sendCommand(words)
  reply.catch(() => {})
}
