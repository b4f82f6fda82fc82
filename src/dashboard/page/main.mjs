/** Fetches the locks, shows them, and repeats that while the page is visible. */

import { ask, hasToken, keepToken } from './ask.mjs'
import { focusName, showList } from './list.mjs'
import { showName, whenChosen } from './name.mjs'
import { release } from './release.mjs'
import { byId, plain, write } from './text.mjs'

const RETRY_MS = 2000

const search = /** @type {HTMLInputElement} */ (byId('search'))
const sort = /** @type {HTMLSelectElement} */ (byId('sort'))
const token = /** @type {HTMLInputElement} */ (byId('token'))

/** @type {string | null} the name whose page is open */
let name = null
let isPaused = false
/** @type {ReturnType<typeof setTimeout> | undefined} */
let timer
/** Counts requests, because only the answer to the latest is shown. */
let questions = 0
/** @type {import('../reply.js').NameReply | undefined} */
let shown

async function refresh() {
  clearTimeout(timer)
  questions += 1
  const question = questions
  /** @type {Record<string, string>} */
  const query = name === null ? { search: search.value, sort: sort.value } : { name }
  const answer = await ask('locks.json', query)
    .then(async (reply) => ({ status: reply.status, body: await reply.json() }))
    .catch(() => undefined)
  if (question !== questions) return
  const nextInMs = show(answer?.status, answer?.body)
  if (nextInMs === undefined || isPaused || document.hidden) return
  timer = setTimeout(refresh, nextInMs)
}

/**
 * @param {number | undefined} status undefined: the program that serves this page does not answer, or not in JSON
 * @param {any} reply
 * @returns {number | undefined} when to ask again
 */
function show(status, reply) {
  const isLocked = status === 401 || reply?.needsToken === true
  byId('login').hidden = !isLocked
  if (isLocked) {
    byId('content').hidden = true
    tell(hasToken() ? 'The token is not the right one.' : '')
    token.focus()
    return undefined
  }
  if (status !== 200) {
    tell(reply?.error === undefined ? 'This page gets no answer.' : `The locks are not known: ${plain(reply.error)}`)
    return RETRY_MS
  }
  byId('content').hidden = false
  tell(reply.problem === undefined ? '' : `What you see may be out of date: ${plain(reply.problem)}`)
  byId('list').hidden = name !== null
  byId('one').hidden = name === null
  shown = name === null ? undefined : reply
  if (name === null) showList(reply, search.value.trim())
  else showName(reply)
  return reply.nextInMs + 20
}

/** @param {string} problem */
function tell(problem) {
  byId('problem').hidden = problem === ''
  write(byId('problem'), problem)
  showState()
}

function showState() {
  const isLocked = !byId('login').hidden
  byId('state').hidden = isLocked
  byId('pause').hidden = isLocked
  const isStale = !byId('problem').hidden
  write(byId('state'), isPaused ? 'paused' : isStale ? 'no answer' : 'live')
  byId('state').className = isPaused ? 'state' : isStale ? 'state stale' : 'state live'
}

/** Reads what is after the `#` of the address: the name to show, or a token in a link that somebody was sent. */
async function follow() {
  const where = new URLSearchParams(location.hash.slice(1))
  const given = where.get('token')
  if (given !== null) {
    keepToken(given)
    history.replaceState(null, '', location.pathname + location.search)
  }
  const before = name
  name = where.get('name')
  document.title = name === null ? 'Locks' : `${plain(name)} · Locks`
  write(byId('news'), '')
  await refresh()
  if (name !== null) byId('name').focus()
  else if (before !== null) focusName(before)
}

/** Fetches again, unless the page is paused or hidden. */
function goOn() {
  if (isPaused || document.hidden) clearTimeout(timer)
  else void refresh()
}

addEventListener('hashchange', follow)
document.addEventListener('visibilitychange', goOn)
search.addEventListener('input', refresh)
sort.addEventListener('change', refresh)
byId('pause').addEventListener('click', () => {
  isPaused = !isPaused
  write(byId('pause'), isPaused ? 'Resume' : 'Pause')
  showState()
  goOn()
})
byId('login').addEventListener('submit', (event) => {
  event.preventDefault()
  keepToken(token.value.trim())
  void refresh()
})
/** @param {import('../../index.js').LockInfo} [holder] */
async function releaseShown(holder) {
  if (shown === undefined) return
  const outcome = await release(shown, holder).catch(() => 'Nobody answered: look whether it was released.')
  if (outcome === undefined) return
  write(byId('news'), outcome)
  await refresh()
}
byId('release').addEventListener('click', () => releaseShown())
whenChosen((place) => releaseShown(shown?.held[place]))
document.addEventListener('keydown', (event) => {
  if (event.target !== document.body && !(event.target instanceof HTMLAnchorElement)) return
  if (event.key === '/' && name === null) {
    event.preventDefault()
    search.focus()
  }
})

void follow()
