// A thread that uses one library through its synchronous API. It has a mocked clock, and can pause before or fail any call of `node:fs`.
// actor.ts declares the messages. A thread starts faster with CommonJS.

const fs = require('node:fs')
const { parentPort, receiveMessageOnPort, workerData } = require('node:worker_threads')

const { options, warmUpFile, doorbell } = workerData
const { wait } = Atomics
const pendingTimers = new Set()
const openPaths = new Map()

let command = { nowMs: 0 }
let calls = []
let release
/** False inside a call, because functions of `node:fs` call each other. */
let isIntercepting = false

function receive() {
  while (Atomics.exchange(doorbell, 0, 0) === 0) wait(doorbell, 0, 0)
  command = receiveMessageOnPort(parentPort).message
  calls = []
}

function reply(outcome) {
  const dueMs = Math.min(...[...pendingTimers].map((timer) => timer.dueMs))
  parentPort.postMessage({ outcome, calls, dueMs, isHolder: release !== undefined })
}

function intercept(name, original, args) {
  const method = name.replace(/^[fl](stat|utimes)/, '$1').replace('Sync', '')
  const path = `${openPaths.get(args[0]) ?? args[0]}`
  const matches = (point) =>
    point?.method === undefined
      ? point?.index === calls.length
      : point.method === method && point.index === calls.filter((call) => call.method === method).length
  while (command.pauseAt?.some(matches)) {
    reply('paused')
    receive()
  }
  const code = command.action === 'abandon' ? 'EIO' : matches(command.failAt) ? command.failAt.code : undefined
  const call = { method, path, isInjected: code !== undefined }
  calls.push(call)
  try {
    // Linux frees a descriptor even if `close` fails.
    const result = code === undefined || method === 'close' ? original(...args) : undefined
    if (code !== undefined) throw Object.assign(new Error(code), { code })
    if (method === 'open') openPaths.set(result, path)
    // The kernel has used the real clock.
    if (/^(mkdir|write|append)/.test(method)) stamp(args[0])
    return result
  } catch (error) {
    call.code = error.code
    throw error
  }
}

function stamp(target) {
  fs[typeof target === 'number' ? 'futimesSync' : 'utimesSync'](target, command.nowMs / 1_000, command.nowMs / 1_000)
}

for (const name of Object.keys(fs).filter((key) => key.endsWith('Sync') && key !== 'existsSync')) {
  const original = fs[name]
  fs[name] = (...args) => {
    if (!isIntercepting) return original(...args)
    isIntercepting = false
    try {
      return intercept(name, original, args)
    } finally {
      isIntercepting = true
    }
  }
}

Date.now = () => command.nowMs
Atomics.wait = () => 'timed-out'
globalThis.clearTimeout = (timer) => pendingTimers.delete(timer)
globalThis.setTimeout = (callback, delayMs) => {
  const timer = { callback, dueMs: command.nowMs + delayMs, unref: () => timer }
  pendingTimers.add(timer)
  return timer
}

const library = require(workerData.module)
// What a library caches at its first use must not depend on the seeds that this thread has run.
library.lockSync(warmUpFile, options)()

const ACTIONS = {
  acquire({ file }) {
    release = library.lockSync(file, { ...options, onCompromised: () => (release = undefined) })
    return 'granted'
  },
  release() {
    const end = release
    release = undefined
    end?.()
    return end?.signal?.aborted ? 'lost' : 'done'
  },
  check: ({ file }) => (library.checkSync(file, options) ? 'locked' : 'free'),
  renew() {
    for (const timer of [...pendingTimers]) if (pendingTimers.delete(timer)) timer.callback()
  },
}

async function serve() {
  for (;;) {
    receive()
    let outcome
    isIntercepting = true
    try {
      outcome = ACTIONS[command.action]?.(command) ?? 'done'
    } catch (error) {
      if (error.code === undefined) throw error
      outcome = error.code
    }
    isIntercepting = false
    // A loss is reported in a microtask.
    await undefined
    if (command.action === 'abandon') {
      release = undefined
      pendingTimers.clear()
    }
    reply(outcome)
  }
}

void serve()
