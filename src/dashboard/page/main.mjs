/** The page's entry point. Polls the handler while the page is visible, and renders either the list of locks or one lock's details. */

import { hasToken, request, saveToken } from './ask.mjs'
import { focusLock, showList } from './list.mjs'
import { onReleaseHolder, showDetails } from './name.mjs'
import { release, releaseSlots, reset } from './release.mjs'
import { byId, sanitize, setText } from './text.mjs'

const RETRY_MS = 2000

const search = /** @type {HTMLInputElement} */ (byId('search'))
const sort = /** @type {HTMLSelectElement} */ (byId('sort'))
const token = /** @type {HTMLInputElement} */ (byId('token'))

/** @type {string | null} the lock whose details are open */
let name = null
let isFrozen = false
/** @type {ReturnType<typeof setTimeout> | undefined} */
let timer
/** Numbers the requests, so that only the latest response is rendered. */
let lastRequestId = 0
/** @type {import('../reply.js').NameReply | undefined} */
let details

async function refresh() {
  clearTimeout(timer)
  lastRequestId += 1
  const requestId = lastRequestId
  /** @type {Record<string, string>} */
  const query = name === null ? { search: search.value, sort: sort.value } : { name }
  // During a deploy, the request may reach a server of 3.5.3, which gives this answer only with `runs`.
  const result = await request('locks.json', { ...query, runs: 'true' })
    .then(async (response) => ({ status: response.status, body: await response.json() }))
    .catch(() => undefined)
  if (requestId !== lastRequestId) return
  const nextInMs = render(result?.status, result?.body)
  if (nextInMs === undefined || isFrozen || document.hidden) return
  timer = setTimeout(refresh, nextInMs)
}

/**
 * @param {number | undefined} status undefined if the request failed or the response is not JSON
 * @param {any} reply
 * @returns {number | undefined} the delay until the next poll, or undefined to stop polling
 */
function render(status, reply) {
  const needsLogin = status === 401 || reply?.needsToken === true
  byId('login').hidden = !needsLogin
  if (reply !== undefined) setText(byId('store'), sanitize(reply.store ?? ''))
  if (needsLogin) {
    byId('content').hidden = true
    showError(hasToken() ? 'Invalid access token.' : '')
    token.focus()
    return undefined
  }
  if (status !== 200) {
    showError(reply?.error === undefined ? 'Cannot reach the dashboard server.' : `Cannot load the locks. ${sanitize(reply.error)}`)
    return RETRY_MS
  }
  byId('content').hidden = false
  showError(reply.problem === undefined ? '' : `The data may be out of date. ${sanitize(reply.problem)}`)
  byId('grace-period').hidden = reply.gracePeriod === undefined
  setText(byId('grace-period'), reply.gracePeriod?.message ?? '')
  byId('list').hidden = name !== null
  byId('details').hidden = name === null
  details = name === null ? undefined : reply
  if (name === null) showList(reply, search.value.trim())
  else showDetails(reply)
  return reply.nextInMs + 20
}

/** @param {string} message */
function showError(message) {
  byId('error').hidden = message === ''
  setText(byId('error'), message)
  showState()
}

function showState() {
  const needsLogin = !byId('login').hidden
  byId('state').hidden = needsLogin
  byId('freeze').hidden = needsLogin
  const { text, className } = describeState()
  setText(byId('state'), text)
  byId('state').className = className
}

function describeState() {
  if (isFrozen) return { text: 'frozen', className: 'state' }

  const isStale = !byId('error').hidden
  if (isStale) return { text: 'disconnected', className: 'state stale' }
  return { text: 'live', className: 'state live' }
}

/** Routes by the URL fragment, which holds the name of the lock to show, or the access token of a shared link. */
async function route() {
  const params = new URLSearchParams(location.hash.slice(1))
  const linkToken = params.get('token')
  if (linkToken !== null) {
    saveToken(linkToken)
    history.replaceState(null, '', location.pathname + location.search)
  }
  const previousName = name
  name = params.get('name')
  document.title = name === null ? 'Locks' : `${sanitize(name)} · Locks`
  setText(byId('status'), '')
  await refresh()
  if (name !== null) byId('name').focus()
  else if (previousName !== null) focusLock(previousName)
}

/** Resumes polling, or stops it while the page is frozen or hidden. */
function updatePolling() {
  if (isFrozen || document.hidden) clearTimeout(timer)
  else void refresh()
}

addEventListener('hashchange', route)
document.addEventListener('visibilitychange', updatePolling)
search.addEventListener('input', refresh)
sort.addEventListener('change', refresh)
byId('freeze').addEventListener('click', () => {
  isFrozen = !isFrozen
  setText(byId('freeze'), isFrozen ? 'Unfreeze' : 'Freeze view')
  showState()
  updatePolling()
})
byId('login').addEventListener('submit', (event) => {
  event.preventDefault()
  saveToken(token.value.trim())
  void refresh()
})
/** @param {(details: import('../reply.js').NameReply) => Promise<string | undefined>} action resolves to a status message */
async function runAction(action) {
  if (details === undefined) return
  const message = await action(details).catch(() => 'No response from the server. Check whether the change was made.')
  if (message === undefined) return
  setText(byId('status'), message)
  await refresh()
}
byId('release').addEventListener('click', () => runAction(release))
byId('release-slots').addEventListener('click', () => runAction(releaseSlots))
byId('reset').addEventListener('click', () => runAction((reply) => reset(reply.isQuota ? (reply.partOf ?? '') : reply.name)))
onReleaseHolder((index) => runAction((reply) => release(reply, reply.held[index])))
document.addEventListener('keydown', (event) => {
  if (event.target !== document.body && !(event.target instanceof HTMLAnchorElement)) return
  if (event.key === '/' && name === null) {
    event.preventDefault()
    search.focus()
  }
})

void route()
