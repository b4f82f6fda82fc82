import { expect } from 'vitest'
import { ScriptPipeline, type ScriptPipelineHooks } from '../../../../../src/store/redis/pipeline/script-pipeline.js'
import type { Operation } from '../../../../../src/store/redis/protocol/operations.js'
import type { OperationReply } from '../../../../../src/store/redis/protocol/replies.js'
import { FakeClock } from '../../../../../src/testing/fake-clock.js'
import { LINGER_MS } from '../../../../../src/util/process/keep-alive.js'
import { FakeClient } from '../../../../support/clients/fake-client.js'
import { flushPromises } from '../../../../support/store/fake-store.js'

export const SCRIPT = { source: 'the text', sha1: 'its-sha1' }

/** An operation that resolves to its unparsed reply. As with the real encoders, inspections and renewals are retryable. */
export function rawOperation(text: string): Operation<OperationReply> {
  return { kind: text.startsWith('L') ? 'release' : 'inspect', retryable: /^[QR]/.test(text), text, parse: (reply) => reply }
}

/** A ScriptPipeline on a client whose replies the test controls. */
export class ScriptPipelineFixture {
  readonly clock = new FakeClock()
  readonly client = new FakeClient()
  readonly pipeline: ScriptPipeline

  constructor(explainConflict?: ScriptPipelineHooks['explainConflict'], script = SCRIPT) {
    this.pipeline = new ScriptPipeline(this.client, this.clock, script, undefined, explainConflict && { explainConflict })
  }

  /** Sends an operation and returns an object that receives its reply or error. */
  readonly send = (key = 'k', text = 'Q') => {
    const state: { reply?: OperationReply; error?: any } = {}
    this.pipeline.submit(key, rawOperation(text)).then(
      (reply) => Object.assign(state, { reply }),
      (error) => Object.assign(state, { error }),
    )
    return state
  }

  /** Completes one request, so that the shorter request timeout applies from then on. */
  readonly completeFirstRequest = async () => {
    this.send()
    await flushPromises()
    await this.client.take('EVALSHA').reply('777000\n1')
  }

  /** Asserts that the idle pipeline stops keeping the process alive after the linger period. */
  readonly expectIdle = async () => {
    await this.clock.advance(LINGER_MS)
    expect(this.client.keepsAlive).toBe(false)
  }
}

/** Returns the key and encoded operation of each entry in a batch. */
export function getBatchOperations(args: readonly string[]): [string, string][] {
  const count = Number(args[2])
  return Array.from({ length: count }, (_, i) => [args[3 + i] as string, args[3 + count + i] as string])
}
