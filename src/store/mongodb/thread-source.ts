/** The program of the driver's thread. It is text instead of a file, which bundlers would leave behind. */

import { ABORT_COMMAND, CONNECT_TIMEOUT_MS } from './client.js'

/** The id of the message that says that the driver is loaded. */
export const LOADED = 0
/** An unused client is closed after this time, which ends the driver's monitoring of the servers. */
const IDLE_MS = 30_000

export const THREAD_SOURCE = `
const { parentPort, workerData: { driverPath, url, options } } = process.getBuiltinModule('node:worker_threads')
const { MongoClient, MongoNetworkError, MongoServerError, MongoServerSelectionError } = process.getBuiltinModule('node:module').createRequire(driverPath)(driverPath)
const dns = process.getBuiltinModule('node:dns')
const defaults = /[?&]connectTimeoutMS=/i.test(url) ? {} : { connectTimeoutMS: ${CONNECT_TIMEOUT_MS} }
let current, timeoutCount = 0
const idleTimer = setTimeout(() => discard(current), ${IDLE_MS})

const copyError = (error) => error && {
  name: error.name, message: error.message, code: error.code, cause: copyError(error.cause),
  reason: error.reason?.servers && copyTopology(error.reason),
}
const copyTopology = ({ type, setName, servers }) => ({
  type, setName, servers: new Map([...servers].map(([address, { type, error }]) => [address, { type, error: copyError(error) }])),
})

function connect() {
  const client = new MongoClient(url, defaults), opening = new Set()
  const link = { client, opening }
  const toKey = ({ address, connectionId }) => address + ' ' + connectionId
  client.on('connectionCreated', (event) => opening.add(toKey(event)))
  for (const name of ['connectionReady', 'connectionClosed']) client.on(name, (event) => opening.delete(toKey(event)))
  client.on('topologyDescriptionChanged', ({ newDescription }) => {
    if (link === current) parentPort.postMessage({ topology: copyTopology(newDescription) })
  })
  link.connected = client.connect().then(() => { link.db = client.db() })
  link.connected.catch(() => discard(link))
  return link
}

function discard(link) {
  if (link === undefined || link !== current) return
  current = undefined
  parentPort.postMessage({ topology: undefined })
  link.connected.finally(() => link.client.close()).catch(() => {})
}

function onTimeout() {
  timeoutCount++
  // A slow connection or login continues.
  if (current?.db && current.opening.size === 0) discard(current)
}

async function run(link, { command, transaction }) {
  if (link.db === undefined) {
    const countBefore = timeoutCount
    await link.connected
    if (timeoutCount > countBefore) throw new Error('the connection did not respond')
  }
  if (transaction === undefined) return send(link, link.db, command)
  const session = link.client.startSession()
  let isAnswered = true
  try {
    session.startTransaction(transaction)
    return await send(link, link.db, command, session)
  } catch (error) {
    isAnswered = error instanceof MongoServerError
    throw error
  } finally {
    if (isAnswered) await send(link, link.client.db('admin'), ${JSON.stringify(ABORT_COMMAND)}, session).catch(() => {})
    // Otherwise, the driver would send its own abort.
    session.inTransaction = () => false
    await session.endSession()
  }
}

async function send(link, db, command, session) {
  const { reply, error } = await db.command(command, { ...options, session }).then((reply) => ({ reply }), (error) => ({ error }))
  const isFromServer = error === undefined || error instanceof MongoServerError
  if (isFromServer && link.mayHaveUnreadReply) throw new Error('the connection was discarded after the failure of another command')

  // After any other error, the driver may have returned a connection to its pool while the reply was still to come.
  const leavesNoConnection = error instanceof MongoNetworkError || error instanceof MongoServerSelectionError
  if (!isFromServer && !leavesNoConnection) {
    link.mayHaveUnreadReply = true
    discard(link)
  }
  if (error !== undefined) throw error
  return reply
}

function configureDns({ servers, order }) {
  if (servers.join() !== dns.promises.getServers().join()) dns.setServers(servers)
  if (order) dns.setDefaultResultOrder(order)
}

parentPort.on('message', async ({ id, request, dnsSettings }) => {
  if (request === undefined) return onTimeout()
  idleTimer.refresh()
  let link
  try {
    if (dnsSettings) configureDns(dnsSettings)
    link = current ??= connect()
    // These members are unused, and slow to clone.
    const { $clusterTime, operationTime, opTime, electionId, ...reply } = await run(link, request)
    parentPort.postMessage({ id, reply, databaseName: link.db.databaseName })
  } catch (error) {
    // Only a new client returns to the hosts of the URL.
    if (error.name === 'MongoServerSelectionError') discard(link)
    parentPort.postMessage({ id, error: copyError(error) })
  }
})
parentPort.postMessage({ id: ${LOADED} })`
