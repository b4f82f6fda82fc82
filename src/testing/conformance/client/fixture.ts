/** The fixture and helpers that the cases of the Redis client adapter suite share. */

import assert from 'node:assert/strict'
import { inspect } from 'node:util'
import { type ChannelListener, ClientError, type RedisClient } from '../../../store/redis/clients/index.js'
import { clearTimeout, monotonicMs, setTimeout } from '../../../util/time/native-timers.js'

/** A Redis client adapter under test, with access to the library client that it wraps. Returned by `ClientHarness.make()`. */
export interface ClientUnderTest {
  /** The adapter under test. */
  readonly client: RedisClient
  /** Sends `PING` directly on the library client, bypassing the adapter. Omit this method if the adapter owns the connection. */
  ownerPing?(): Promise<unknown>
  /** Returns the number of listeners on the library client, summed over all events that the adapter listens to. */
  countListeners?(): number
  /** Closes the adapter and the library client. */
  dispose(): Promise<void>
}

export interface ClientFixture extends ClientUnderTest {
  readonly hidesDisconnects: boolean
  readonly preservesOrder: boolean
  /** Unique to each case, because on Redis Cluster the messages of an earlier case may still arrive. */
  readonly channel: string
  /** Returns the received messages. Deduplicates them on Redis Cluster, where a subscriber that changes nodes may receive one twice. */
  getReceived(recorder: RecordingListener): string[]
  command(...args: string[]): Promise<unknown>
  /** Selects another database on the library client, as the application would. */
  select(database: number): Promise<unknown>
  /** Kills every connection to the server except the harness's. */
  killConnections(): Promise<void>
}

export type ClientCase = (fixture: ClientFixture) => Promise<void>

/** Cases by name. */
export type ClientCases = Readonly<Record<string, ClientCase>>

const WAIT_TIMEOUT_MS = 15_000

/** Kills all connections. If the library does not report disconnects, first sends a blocking command, whose failure reveals the loss. */
export async function forceConnectionLoss(fixture: ClientFixture): Promise<void> {
  if (fixture.hidesDisconnects) await sendBlockingCommand(fixture)
  await fixture.killConnections()
}

/** Sends a command that blocks on the server. */
export async function sendBlockingCommand({ client, command }: ClientFixture): Promise<{ reply: Promise<unknown> }> {
  const reply = client.command(['BLPOP', 'list', '0'], 'list')
  reply.catch(() => {})
  await waitUntil('the command blocks', async () => /cmd=blpop/.test(String(await command('CLIENT', 'LIST'))))
  // Wrapped in an object, because an async function would adopt the promise.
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
    (value) => assert.fail(`expected a rejection, but the promise resolved to ${inspect(value)}`),
    (reason: unknown) => reason,
  )
  assert.ok(error instanceof ClientError, `expected a ClientError, but got ${inspect(error)}`)
  assert.deepEqual([error.code, error.replyCode], [code, replyCode], error.message)
  return error
}

/** @param skipPing only wait for the connection. With a library that resends commands, `PING` would queue behind the blocking command */
export async function waitUntilResponsive(client: RedisClient, skipPing = false): Promise<void> {
  await waitUntil('the client responds again', async () => {
    if (!client.isUp) return false
    return skipPing || client.command(['PING']).then(Boolean, () => false)
  })
}

export async function waitUntil(description: string, condition: () => boolean | Promise<boolean>): Promise<void> {
  const deadlineMs = monotonicMs() + WAIT_TIMEOUT_MS
  while (!(await condition())) {
    assert.ok(monotonicMs() < deadlineMs, `timed out after ${WAIT_TIMEOUT_MS} ms waiting until ${description}`)
    await sleep(5)
  }
}

export const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms))

export async function withDeadline<T>(description: string, promise: Promise<T>): Promise<T> {
  let timer: NodeJS.Timeout | undefined
  const timeout = new Promise<never>((_, reject) => {
    const message = `timed out after ${WAIT_TIMEOUT_MS} ms waiting for ${description}`
    timer = setTimeout(() => reject(new assert.AssertionError({ message })), WAIT_TIMEOUT_MS)
  })
  return Promise.race([promise, timeout]).finally(() => clearTimeout(timer))
}
