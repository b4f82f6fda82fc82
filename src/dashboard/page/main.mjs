/** The page's entry point. Polls the handler while the page is visible, and renders the view of the address from the last snapshot. */

import { getView, replaceView, takeToken, toHref } from './address.mjs'
import { getDataTimeMs, hasToken, readLocks, saveToken } from './ask.mjs'
import { focusLock, showList } from './list.mjs'
import { showDetails } from './name.mjs'
import { release, releaseSlots, reset } from './release.mjs'
import { byId, formatDuration, formatTime, sanitize, setText } from './text.mjs'

const RETRY_MS = 2000
/** Data stops counting as live when its successor is overdue by this time. */
const OVERDUE_MS = 3000

const search = /** @type {HTMLInputElement} */ (byId('search'))
const sort = /** @type {HTMLSelectElement} */ (byId('sort'))
const token = /** @type {HTMLInputElement} */ (byId('token'))

/**
 * The last data from the server, the view that it was requested for, when it was true, and until when it counts as live.
 *
 * @type {{ reply: any, view: import('./address.mjs').View, atMs: number, liveUntilMs: number } | undefined}
 */
let snapshot
/** Why the last request has brought no fresh data, or ''. */
let problem = ''
let needsLogin = false
let isFrozen = false
/** @type {ReturnType<typeof setTimeout> | undefined} */
let timer
/** Numbers the requests, so that only the latest response is rendered. */
let lastRequestId = 0

async function refresh() {
  clearTimeout(timer)
  lastRequestId += 1
  const requestId = lastRequestId
  const view = getView()
  const response = await readLocks(view.name === null ? { search: view.search, sort: view.sort } : { name: view.name })
  if (requestId !== lastRequestId) return

  const reply = response?.body
  const hasData = response?.status === 200
  needsLogin = response?.status === 401 || reply?.needsToken === true
  if (hasData) snapshot = createSnapshot(reply, view)
  if (needsLogin) snapshot = undefined
  problem = describeProblem(reply, hasData)
  if (reply !== undefined) setText(byId('store'), sanitize(reply.store ?? ''))
  render()
  if (needsLogin) token.focus()
  else if (!isFrozen && !document.hidden) timer = setTimeout(refresh, hasData ? reply.nextInMs + 20 : RETRY_MS)
}

/**
 * @param {import('../reply.js').BaseReply} reply
 * @param {import('./address.mjs').View} view
 */
function createSnapshot(reply, view) {
  // The delay of each reply would otherwise move the times of the same data.
  const previous = reply.snapshotId !== undefined && reply.snapshotId === snapshot?.reply.snapshotId ? snapshot : undefined
  const liveUntilMs = reply.isLoading ? 0 : Date.now() + reply.nextInMs + OVERDUE_MS
  return { reply, view, atMs: previous?.atMs ?? getDataTimeMs(reply), liveUntilMs }
}

/**
 * @param {any} reply
 * @param {boolean} hasData
 */
function describeProblem(reply, hasData) {
  if (needsLogin) return hasToken() ? 'Invalid access token.' : ''
  if (hasData) return reply.problem === undefined ? '' : `The data is out of date. ${sanitize(reply.problem)}`
  return reply?.error === undefined ? 'Cannot reach the dashboard server.' : `Cannot load the locks. ${sanitize(reply.error)}`
}

function render() {
  byId('login').hidden = !needsLogin
  byId('error').hidden = problem === ''
  setText(byId('error'), problem)
  byId('content').hidden = snapshot === undefined
  showState()
  if (snapshot === undefined) return

  const { reply, view, atMs } = snapshot
  byId('grace-period').hidden = reply.gracePeriod === undefined
  setText(byId('grace-period'), reply.gracePeriod?.message ?? '')
  byId('list').hidden = view.name !== null
  byId('details').hidden = view.name === null
  byId('back').setAttribute('href', toHref({ name: null, type: null }))
  if (view.name === null) showList(reply, atMs, view.search.trim())
  else showDetails(reply, atMs, view.type === 'limiter')
}

/** The age of old data is the only figure that advances without a reply. */
function showState() {
  const isLive = !isFrozen && problem === '' && snapshot !== undefined && Date.now() < snapshot.liveUntilMs
  const state = getStateName(isLive)
  const age = snapshot === undefined || isLive ? '' : `, ${formatDuration(Date.now() - snapshot.atMs)} old`
  setText(byId('state'), state)
  setText(byId('data-time'), snapshot === undefined ? '' : `data of ${formatTime(snapshot.atMs)}${age}`)
  byId('state').className = `state ${state}`
  byId('content').className = isLive || isFrozen ? '' : 'stale'
  byId('state').hidden = needsLogin
  byId('freeze').hidden = needsLogin
}

/** @param {boolean} isLive */
function getStateName(isLive) {
  if (isLive) return 'live'
  if (isFrozen) return 'frozen'
  return problem === '' ? 'loading' : 'disconnected'
}

/** Shows the view of the address. */
async function route() {
  const linkToken = takeToken()
  if (linkToken !== undefined) saveToken(linkToken)
  const view = getView()
  const shownName = snapshot?.view.name ?? null
  if (view.name !== shownName) snapshot = undefined
  document.title = view.name === null ? 'Locks' : `${sanitize(view.name)} · Locks`
  search.value = view.search
  sort.value = view.sort
  if (sort.value === '') sort.selectedIndex = 0
  render()
  await refresh()
  if (view.name === shownName) return
  if (view.name === null) focusLock(shownName ?? '')
  else byId('name').focus()
}

function updateList() {
  replaceView({ search: search.value, sort: sort.value })
  void refresh()
}

/** Resumes polling, or stops it while the page is frozen or hidden. */
function updatePolling() {
  showState()
  if (isFrozen || document.hidden) clearTimeout(timer)
  else void refresh()
}

addEventListener('hashchange', () => {
  setText(byId('status'), '')
  void route()
})
document.addEventListener('visibilitychange', updatePolling)
search.addEventListener('input', updateList)
sort.addEventListener('change', updateList)
byId('freeze').addEventListener('click', () => {
  isFrozen = !isFrozen
  setText(byId('freeze'), isFrozen ? 'Unfreeze' : 'Freeze view')
  updatePolling()
})
byId('login').addEventListener('submit', (event) => {
  event.preventDefault()
  saveToken(token.value)
  void refresh()
})

/** @param {(reply: import('../reply.js').NameReply, atMs: number) => Promise<string | undefined>} action resolves to a status message */
async function runAction(action) {
  const message = snapshot && (await action(snapshot.reply, snapshot.atMs))
  if (message === undefined) return
  setText(byId('status'), message)
  await route()
}
byId('release').addEventListener('click', () => runAction(release))
byId('release-slots').addEventListener('click', () => runAction(releaseSlots))
byId('reset').addEventListener('click', () => runAction(reset))
byId('holding').addEventListener('click', ({ target }) => {
  const holderToken = target instanceof HTMLButtonElement ? target.closest('li')?.dataset.key : undefined
  if (holderToken !== undefined) void runAction((reply, atMs) => release(reply, atMs, holderToken))
})
document.addEventListener('keydown', (event) => {
  if (event.target !== document.body && !(event.target instanceof HTMLAnchorElement)) return
  if (event.key === '/' && getView().name === null) {
    event.preventDefault()
    search.focus()
  }
})

setInterval(showState, 1000)
void route()
