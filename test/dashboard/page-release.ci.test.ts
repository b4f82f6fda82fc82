// In a real browser: an action hits what the operator saw or nothing, and its outcome is reported as it is.

import type { Page } from 'playwright-core'
import { expect, test } from 'vitest'
import { createDashboard } from '../../src/dashboard/index.js'
import { createRateLimiter } from '../../src/rate-limit/index.js'
import { getRow, isInViewport, linkTo, PHONE, useBrowser, waitForText } from '../support/dashboard/browser.js'
import { useHttpServer } from '../support/dashboard/http.js'
import { useLocksmiths, waitUntilFree } from '../support/locksmiths.js'
import { useRedis } from '../support/servers/redis.js'
import { TcpProxy } from '../support/servers/tcp-proxy.js'
import { eventually } from '../support/util/until.js'

const redis = useRedis()
const makeLocksmith = useLocksmiths(redis)
const serve = useHttpServer()
const open = useBrowser()

/** The release of an owner's lock does not wait for the end of handoffs. */
const OWNED = { owner: 'run-1', ttlMs: 600_000 }

const serveLocks = async (locksmith = makeLocksmith()) => `${await serve(createDashboard(locksmith, { allowRelease: true }))}/`
const getCard = (page: Page, job: string) => page.locator('#holding li').filter({ has: page.getByText(job, { exact: true }) })
const confirm = (page: Page) => page.locator('#confirm-release').click()

async function holdJobs(options = {}) {
  const semaphore = makeLocksmith().semaphore('jobs', 12)
  const locks = []
  for (let i = 0; i < 12; i++) locks.push(await semaphore.acquire({ ...options, metadata: { job: `job-${i}` } }))
  return locks
}

test('a focused Release button stays with its holder when an earlier one leaves', async () => {
  const locks = await holdJobs()
  const page = await open((await serveLocks()) + linkTo('jobs'))
  await getCard(page, 'job-2').getByRole('button').focus()
  await locks[0]!.release()
  await waitForText(page, '11 holders')
  await page.keyboard.press('Enter')

  const dialog = await page.getByRole('dialog').innerText()
  await confirm(page)
  await eventually(async () => expect(locks.filter(({ state }) => state === 'lost')).toEqual([locks[2]]), { timeoutMs: 30_000 })
  expect(dialog).toMatch(new RegExp(`fencing token\\s+${locks[2]!.fencingToken}\\b.*job\\s+job-2\\b`, 's'))
})

test('spares the request that has got the lock by a local handoff', async () => {
  const page = await open((await serveLocks()) + linkTo('job'))
  await waitForText(page, 'No holders')
  const worker = makeLocksmith()
  const first = await worker.acquire('job')
  const [second, third] = [worker.acquire('job'), worker.acquire('job')]
  third.catch(() => {})
  await page.getByRole('button', { name: 'Force release' }).click()
  await first.release()
  const successor = await second

  await confirm(page)
  await waitForText(page, 'The holder has changed')
  expect((await makeLocksmith().query({ name: 'job' })).held).toMatchObject([{ fencingToken: successor.fencingToken }])
})

test('a release of all holders spares one that has joined since', async () => {
  const semaphore = makeLocksmith().semaphore('jobs', 3)
  await semaphore.acquire(OWNED)
  await semaphore.acquire({ ...OWNED, owner: 'run-2' })
  const page = await open((await serveLocks()) + linkTo('jobs'))
  await page.getByRole('button', { name: 'Force release all 2' }).click()
  expect(await page.getByRole('dialog').innerText()).toMatch(/owner run-[12].*owner run-[12]/s)
  await semaphore.acquire({ ...OWNED, owner: 'run-3' })
  await confirm(page)
  await waitForText(page, 'Nothing was released. The holder has changed')

  await page.getByRole('button', { name: 'Force release all 3' }).click()
  await confirm(page)
  await waitForText(page, 'Released 3 holders of jobs.')
})

test("reports an unknown outcome if the store's reply is lost", async () => {
  const proxy = await TcpProxy.start(redis.port)
  const worker = makeLocksmith()
  await worker.acquire('job', OWNED)
  const page = await open((await serveLocks(makeLocksmith({ url: `redis://127.0.0.1:${proxy.port}` }))) + linkTo('job'))
  await waitForText(page, '1 holder')
  await page.getByRole('button', { name: 'Freeze view' }).click()
  // The argument of the script that stands for a forced release.
  void proxy.waitForRequest('\r\nF').then(() => proxy.dropReplies())

  await page.getByRole('button', { name: 'Force release' }).click()
  await confirm(page)
  await waitUntilFree(worker, 'job')
  await waitForText(page, 'The outcome is unknown, so check the lock job.')
})

test("reports an unknown outcome if the server's reply never arrives", async () => {
  await makeLocksmith().acquire('job', OWNED)
  const proxy = await TcpProxy.start(Number(new URL(await serveLocks()).port))
  const page = await open(`http://127.0.0.1:${proxy.port}/${linkTo('job')}`)
  await page.getByRole('button', { name: 'Force release' }).click()
  proxy.blackHole()
  await confirm(page)
  await page.getByText('The outcome is unknown, so check the lock job.').waitFor({ timeout: 50_000 })
})

test.each(['llm', 'llm:calls'])("shows the rate limiter's page after a reset on the page of %s", async (name) => {
  await createRateLimiter(makeLocksmith(), 'llm', { windowMs: 600_000, maxCalls: 5 }).using(() => {})
  const page = await open((await serveLocks()) + linkTo(name))
  await page.getByRole('button', { name: 'Reset rate limiter' }).click()
  await confirm(page)
  await waitForText(page, 'No quota is in use')
  await page.reload()
  await waitForText(page, 'No quota is in use')
  expect(await page.locator('#details').innerText()).toMatch(/^All locks\s+llm\s+Rate limiter\s+No quota is in use[^\n]*$/)
})

test('on a phone, metadata is readable and the result of a release is in view', async () => {
  await holdJobs(OWNED)
  await makeLocksmith().acquire('report', { metadata: { source: `https://example.com/${'long/path/'.repeat(20)}` } })
  const page = await open(await serveLocks(), PHONE)
  await getRow(page, 'report').getByRole('link').click()
  const getHeight = async (term: string) =>
    (await page.locator('#holding dt').filter({ hasText: term }).locator('bdi').boundingBox())?.height
  expect(await getHeight('source')).toBe(await getHeight('mode'))

  await page.goBack()
  await getRow(page, 'jobs').getByRole('link').click()
  await page.locator('#holding li').last().getByRole('button').click()
  await confirm(page)
  await waitForText(page, '11 holders')
  // The reply to a poll can overtake that to the release.
  await waitForText(page, 'Released 1 holder')
  expect(await page.getByRole('status').innerText()).toMatch(/^Released 1 holder/)
  expect(await isInViewport(page.getByRole('status'))).toBe(true)
  expect(await isInViewport(page.locator('#holding li').last().getByRole('button'))).toBe(true)
})
