import { describe, expect, test } from 'vitest'
import { buildScriptCommand, flushReleasesOnExit, type ScriptOperation } from '../../../../../src/store/redis/pipeline/script-batch.js'
import * as operations from '../../../../../src/store/redis/protocol/operations.js'
import { getDefaultQuirks } from '../../../../../src/store/redis/protocol/server-quirks.js'
import type { ClaimRequest } from '../../../../../src/store/store.js'
import { FakeClient } from '../../../../support/clients/fake-client.js'

const SCRIPT = { source: 'the text', sha1: 'its-sha1' }
const CLAIM: ClaimRequest = {
  name: 'k',
  id: 's.1',
  mode: 'exclusive',
  permits: 1,
  limit: 0,
  ttlMs: 500,
  priority: 0,
  ticket: 0,
  queue: false,
  info: '',
}

const OPERATIONS = Object.entries({
  tryAcquire: operations.encodeClaim(CLAIM, '0', '-'),
  acquire: operations.encodeClaim(CLAIM, '1', '-'),
  yieldGrant: operations.encodeClaim(CLAIM, '2:7:1000', '-'),
  steal: operations.encodeClaim({ ...CLAIM, steal: true }, '0', '-'),
  tryOnce: operations.encodeClaim({ ...CLAIM, acceptCachedResult: true }, '0', '-'),
  release: operations.encodeRelease('s.2', { fencingToken: 7 }),
  renew: operations.encodeRenew('s.3', 500),
  releaseWithResult: operations.encodeRelease('s.4', { outcome: { text: 'r1', keepMs: 0 } }),
  cancel: operations.encodeRelease('s.5', { withdraw: true }),
  inspect: operations.encodeInspect('k', false),
  forceRelease: operations.encodeForceRelease(),
  downgrade: operations.encodeDowngrade('s.6', 7),
  forget: operations.encodeForget(),
}).map(([key, operation]): ScriptOperation => ({ ...operation, key, startedAtMs: 0, resolve: () => {}, reject: () => {} }))

test('only operations that are safe to run twice are retryable', () => {
  const retryable = OPERATIONS.filter(({ retryable }) => retryable).map(({ key }) => key)
  expect(retryable).toEqual(['tryAcquire', 'tryOnce', 'renew', 'inspect', 'downgrade'])
})

test('declares the result key only for operations that access it', () => {
  const resultKeys = buildScriptCommand(OPERATIONS, SCRIPT, getDefaultQuirks(true), 'id:').filter((arg) => arg.endsWith(':outcome'))
  expect(resultKeys).toEqual(['tryOnce:outcome', 'releaseWithResult:outcome', 'forget:outcome'])
})

describe('at process exit', () => {
  const RELEASES = ['L s.2 0 0 7', 'D 0 9 s.4 0 0 0r1', 'L s.5 0 1 0']
  const CALLS_BY_HASH = RELEASES.map((text) => ['EVALSHA', SCRIPT.sha1, text])
  const CALLS_WITH_SOURCE = RELEASES.map((text) => ['EVAL', SCRIPT.source, text])

  function getSentCalls({ sendFullScript = false, ...clientFields }: Record<string, boolean>): unknown[] {
    const client = Object.assign(new FakeClient(), clientFields)
    flushReleasesOnExit(client, SCRIPT, OPERATIONS, { ...getDefaultQuirks(false), sendFullScript })
    return client.pending.map((name) => client.take(name).args).map((args) => [args[0], args[1], args.at(-2)])
  }

  test('sends pending releases in one call per name: the first with the source, the others by hash and then with the source', () => {
    expect(getSentCalls({})).toEqual([CALLS_WITH_SOURCE[0], ...CALLS_BY_HASH.slice(1), ...CALLS_WITH_SOURCE.slice(1)])
  })

  test('sends no EVALSHA to a server that lacks it', () => {
    expect(getSentCalls({ sendFullScript: true })).toEqual(CALLS_WITH_SOURCE)
  })
})
