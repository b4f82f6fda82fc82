/** What the cases for client adapters have in common. */

import assert from 'node:assert/strict'
import { inspect } from 'node:util'
import { type ChannelListener, ClientError, type RedisClient } from '../../../store/redis/clients/index.js'
import { clearTimeout, monotonicMs, setTimeout } from '../../../util/time/native-timers.js'

/** An adapter, with access to the library's client behind it. */
export interface ClientUnderTest {
  /** The adapter itself. */
  readonly client: RedisClient
  /** Sends PING on the library's client, without the adapter. Absent: the adapter owns the connection. */
  ownerPing?(): Promise<unknown>
  /** Counts the listeners on the library's client, for all events that the adapter uses. */
  countListeners?(): number
  /** Closes the adapter and the library's client. */
  dispose(): Promise<void>
}

export interface ClientFixture extends ClientUnderTest {
  readonly hidesDisconnects: boolean
  readonly preservesOrder: boolean
  /** A new channel for each case, because on a Cluster messages of an earlier case may still arrive. */
  readonly channel: string
  /** The messages that were heard, without repetitions on a Cluster: a subscriber that moves to another node may hear a message again. */
  getReceived(recorder: RecordingListener): string[]
  command(...args: string[]): Promise<unknown>
  /** Makes the owner of the library's client select another database. */
  select(database: number): Promise<unknown>
  /** Ends all connections to the server except that of the harness. */
  killConnections(): Promise<void>
}

export type ClientCase = (scene: ClientFixture) => Promise<void>

/** The cases by name. */
export type ClientCases = Readonly<Record<string, ClientCase>>

const PATIENCE_MS = 15_000

/** Ends all connections. If the library does not report that, it is done while a command waits, whose failure shows it. */
export async function forceConnectionLoss(scene: ClientFixture): Promise<void> {
  if (scene.hidesDisconnects) await sendBlockingCommand(scene)
  await scene.killConnections()
}

/** Sends a command that the server does not answer. */
export async function sendBlockingCommand({ client, command }: ClientFixture): Promise<{ reply: Promise<unknown> }> {
  const reply = client.command(['BLPOP', 'list', '0'], 'list')
  reply.catch(() => {})
  await waitUntil('the command waits', async () => /cmd=blpop/.test(String(await command('CLIENT', 'LIST'))))
  // In an object, because `await` would wait for a promise.
  return { reply }
}

export class RecordingListener implements ChannelListener {
  readonly received: string[] = []
  restoreCount = 0

  message(payload: string): void {
    this.received.push(payload)
  }

  restored(): void {
    this.restoreCount++
  }
}

export const noopListener: ChannelListener = { message: () => {}, restored: () => {} }

export async function assertClientError(promise: Promise<unknown>, code: string, replyCode = ''): Promise<ClientError> {
  const error = await withDeadline('the rejection', promise).then(
    (value) => assert.fail(`resolved to ${inspect(value)}`),
    (reason: unknown) => reason,
  )
  assert.ok(error instanceof ClientError, `not a ClientError: ${inspect(error)}`)
  assert.deepEqual([error.code, error.replyCode], [code, replyCode], error.message)
  return error
}

/**
 * Resolves when the client is up and answers.
 *
 * @param onlyUp do not wait for an answer. A library that sends commands again would first wait for the blocked one
 */
export async function waitUntilResponsive(client: RedisClient, onlyUp = false): Promise<void> {
  await waitUntil('the client answers again', async () => {
    if (!client.isUp) return false
    return onlyUp || client.command(['PING']).then(Boolean, () => false)
  })
}

export async function waitUntil(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
  const endMs = monotonicMs() + PATIENCE_MS
  while (!(await condition())) {
    assert.ok(monotonicMs() < endMs, `waited ${PATIENCE_MS} ms in vain until ${what}`)
    await sleep(5)
  }
}

export const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms))

export async function withDeadline<T>(what: string, promise: Promise<T>): Promise<T> {
  let timer: NodeJS.Timeout | undefined
  const late = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new assert.AssertionError({ message: `waited ${PATIENCE_MS} ms in vain for ${what}` })), PATIENCE_MS)
  })
  return Promise.race([promise, late]).finally(() => clearTimeout(timer))
}
