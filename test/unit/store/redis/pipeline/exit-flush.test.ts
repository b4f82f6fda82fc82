import { expect, test } from 'vitest'
import { flushReleasesOnExit } from '../../../../../src/store/redis/pipeline/exit-flush.js'
import type { ScriptOperation } from '../../../../../src/store/redis/protocol/operations.js'
import { FakeClient } from '../../../../support/clients/fake-client.js'

const SCRIPT = { source: 'the text', sha1: 'its-sha1' }
const operation = (key: string, text: string): ScriptOperation => {
  return { key, text, startedAtMs: 0, replicaAck: undefined, parse: () => undefined, resolve: () => undefined, reject: () => undefined }
}

test('sends pending releases at process exit, one call per name', () => {
  const client = new FakeClient()
  const encodedOperations = ['A s.1 x 1 0 500', 'L s.2 0 0 7', 'R s.3 500', 'D 0 9 s.4 0 0 7r1', '5000 L s.5 0 1 0', 'Q', 'F']
  flushReleasesOnExit(
    client,
    SCRIPT,
    encodedOperations.map((text, i) => operation(`p:{${i}}`, text)),
  )
  const sent = client.pending.map(() => client.take('EVAL').args)
  expect(sent.map((args) => [args[1], args.at(-1)])).toEqual([1, 3, 4].map((i) => [SCRIPT.source, encodedOperations[i]]))
})
