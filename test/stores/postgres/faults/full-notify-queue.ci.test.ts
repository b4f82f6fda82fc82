import { expect, onTestFinished, test } from 'vitest'
import type { LockWarning } from '../../../../src/index.js'
import { useLocksmiths, waitForWaiters } from '../../../support/locksmiths.js'
import { usePostgres } from '../../../support/servers/postgres.js'

const postgres = usePostgres()
const create = useLocksmiths(postgres)

/** Resolves to a function that fills the queue. Before version 17 it has 8 GB, so `pg_notify()` is made to raise the same error instead. */
async function prepareQueue(): Promise<() => Promise<unknown>> {
  const { server } = postgres
  if ((await server.query("SELECT FROM pg_settings WHERE name = 'max_notify_queue_pages'")).length === 0) {
    const define = (body: string) =>
      server.query(`CREATE OR REPLACE FUNCTION public.pg_notify(text, text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN ${body}; END $$`)
    await define('PERFORM pg_catalog.pg_notify($1, $2)')
    await server.query('ALTER DATABASE postgres SET search_path = public, pg_catalog')
    return () => define("RAISE 'too many notifications in the NOTIFY queue' USING ERRCODE = '54000'")
  }
  await server.stop()
  server.settings = { ...server.settings, max_notify_queue_pages: 64 }
  await server.start()
  return async () => {
    const listener = await server.connect()
    onTestFinished(() => listener.end())
    await listener.query('LISTEN events')
    await listener.query('BEGIN')
    const sender = await server.connect()
    while (await sender.query("SELECT pg_notify('events', repeat('x', 7000))").catch(() => false));
    await sender.end()
  }
}

test('a full NOTIFY queue only delays waiters, and causes a warning', async () => {
  const fillQueue = await prepareQueue()
  const warnings: LockWarning[] = []
  const [first, second] = [create({ onWarning: (warning) => void warnings.push(warning) }), create({ onWarning() {} })]
  const options = { everyMs: 86_400_000 }
  let waiting: Promise<string> | undefined
  await first.once('nightly', options, async () => {
    waiting = second.once('nightly', options, () => 'second run')
    await waitForWaiters(first, 'nightly')
    await fillQueue()
    return 'first run'
  })
  expect(await waiting).toBe('first run')
  const lock = await first.acquire('k')
  const next = second.acquire('k')
  await waitForWaiters(first, 'k')
  expect(await lock.release()).toEqual({ released: true })
  expect((await next).state).toBe('held')
  expect(warnings).toEqual([{ code: 'NO_WAKE_UP', message: expect.stringContaining('NOTIFY queue is full') }])
})
