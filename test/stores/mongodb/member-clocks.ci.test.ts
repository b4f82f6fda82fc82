import { expect, onTestFinished, test, vi } from 'vitest'
import { initiateReplicaSet } from '../../../scripts/servers/mongodb-server.mjs'
import { useCli } from '../../support/processes/cli.js'
import { useMachineClocks } from '../../support/processes/machine-clocks.js'
import { MongodbServer, SETUP_TIMEOUT_MS, toReplicaSetUrl } from '../../support/servers/record-servers.js'
import { until } from '../../support/util/until.js'

const clocks = useMachineClocks()
const target = { url: '' }
const { call } = useCli(target)

async function startMember(env: Record<string, string> = {}): Promise<MongodbServer> {
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value)
  const server = await MongodbServer.startNew('mongodb-standalone', ['--replSet=rs', '--oplogSize=64']).finally(vi.unstubAllEnvs)
  onTestFinished(() => server.dispose())
  return server
}

test("doctor compares the members' clocks, and names the members that it cannot reach", { timeout: SETUP_TIMEOUT_MS }, async () => {
  const servers = [await startMember(), await startMember(), await startMember(clocks.env)] as const
  const [, , secondary] = servers
  const primary = await initiateReplicaSet(servers.slice(0, 2))
  // The third member joins after the election, so that it is not the primary.
  const { config } = await primary.command({ replSetGetConfig: 1 })
  const members = [...config.members, { _id: 2, host: `127.0.0.1:${secondary.port}` }]
  // The faked clock also stalls its timed waits, so it must neither start an election nor be needed for a majority.
  const settings = { ...config.settings, electionTimeoutMillis: 600_000, chainingAllowed: false }
  await primary.command({ replSetReconfig: { ...config, version: config.version + 1, members, settings }, force: true })
  await until(async () => (await secondary.command({ hello: 1 })).secondary, { timeoutMs: 60_000, intervalMs: 200 })
  await primary.command({ insert: 'replicated', documents: [{}], writeConcern: { w: 3 } }, 'app')
  // The driver has to discover the other members.
  target.url = toReplicaSetUrl([primary])
  const member = `the clock of member 127.0.0.1:${secondary.port}`
  expect((await call('doctor')).out).toContain('the clocks of 3 members agree')

  clocks.set({ wall: 40_000 })
  const skewed = await call('doctor')
  expect(skewed, skewed.out).toMatchObject({ code: 1, out: expect.stringMatching(`${member} is [34]\\d.* ahead of`) })
  expect((await call('doctor', '--url', primary.url())).out).toContain(`could not check ${member}`)

  await secondary.stop()
  const { out } = await call('doctor')
  expect(out).toContain('the clocks of 2 members agree')
  expect(out).toContain(`could not check ${member}`)
})
