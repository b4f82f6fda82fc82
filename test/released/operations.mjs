// @ts-check
/**
 * Records the keys, replies and messages of a version's Lua scripts. Ids and times are fixed, so the recordings of two versions can be
 * compared exactly, and one version can continue from the other's state.
 */

import { createHash } from 'node:crypto'

/** @typedef {import('../../scripts/servers/bare-redis.mjs').BareRedis} BareRedis */
/** @typedef {{ type: string, value: unknown, expiresInS: number }} Key `value`: a string, an object, or a list of members with their scores */
/** @typedef {Record<string, Key>} Keys */
/** @typedef {{ operation: string, reply: unknown, messages: string[], keys: Keys }} Step */
/**
 * @typedef {object} Scenario
 * @property {string} [title] for test names. Default: the scenario's key
 * @property {'queue' | 'voter' | 'setnx'} script
 * @property {boolean} [sharded] uses sharded channels, as on a Cluster
 * @property {readonly string[]} operations
 */
/** @typedef {(settings: any) => { source: string }} ScriptFor `script.ts` of a version */

export const PREFIX = '__halocksmith:'
const KEY = `${PREFIX}{k}`
const VOTER = `${PREFIX}voter`
/** The Unix time of the first operation. Each further operation runs one second later. */
const START_S = 1_790_000_000
const SETTINGS = { inboxPrefix: `${PREFIX}inbox:`, claimWindowMs: 5_000, waiterLifeMs: 10_000 }

/** The session ids of four processes. A claim's id is its session id and a number. */
const SESSIONS = ['a', 'b', 'c', 'd'].map((letter) => letter.repeat(22))
const [A = '', B = '', C = '', D = ''] = SESSIONS.map((session) => `${session}.1`)
/** The claim info of a `once` call. */
const ONCE = '["host",1,null,null,"once"]'
/** Returns the token that a step grants, plus what local handoffs have added. @param {number} step */
const token = (step, added = 0) => START_S * 1e6 + step * 1e6 + added

/** @param {string} text */
const sha1 = (text) => createHash('sha1').update(text).digest('hex')

/** @type {Record<string, Scenario>} by the key of the recording in the fixtures, which must not change */
export const SCENARIOS = {
  'an exclusive lock': {
    script: 'queue',
    operations: [
      `A ${A} x 1 0 30000 0 0 1 p ["host",1,"label",{"job":"7"}]`,
      `A ${B} x 1 0 30000 0 0 1 p ["host",2]`,
      `A ${C} x 1 0 20000 5 0 1 p ["host",3,null,{"a":"b"}]`,
      `R ${A} 30000 ${token(0, 1)} ["host",1]`,
      `A ${D} x 1 0 30000 0 0 0 p ["host",4]`,
      `L ${A} 0 0 ${token(0, 2)}`,
      `R ${C} 20000`,
      'F ',
      `L ${B} 6000 0 0`,
      `L ${D} 0 1 0`,
    ],
  },
  'permits, readers and a writer': {
    script: 'queue',
    operations: [
      `A ${A} c 2 3 30000 0 0 1 p ["host",1]`,
      `A ${B} c 2 3 30000 0 0 1 p ["host",2]`,
      `R ${A} 30000 ${token(0, 3)} ["host",1,"next"]`,
      `L ${A} 0 0 0`,
      `L ${B} 0 0 0`,
      `A ${A} c 1 0 30000 0 0 1 p ["host",1]`,
      `A ${B} c 1 0 30000 0 0 1 p ["host",2]`,
      `A ${C} x 1 0 4000 0 0 1 p ["host",3]`,
      `L ${A} 0 0 0`,
      `L ${B} 0 0 0`,
      `L ${C} 0 1 0`,
    ],
  },
  'one of several servers': {
    title: 'a server in a quorum',
    script: 'voter',
    operations: [
      `${token(50)} A ${A} x 1 0 30000 0 0 1 p ["host",1]`,
      `${token(51)} A ${B} x 1 0 30000 0 0 1 p ["host",2]`,
      `${token(52)} A ${C} x 1 0 30000 0 ${token(40)} 1 p ["host",3]`,
      `${token(53)} A ${A} x 1 0 30000 0 ${token(50)} 2:${token(50)} p ["host",1]`,
      `${token(54)} R ${C} 30000 ${token(70)} ["host",3]`,
      `${token(55)} L ${C} 0 0 0`,
    ],
  },
  'on a Cluster': {
    script: 'queue',
    sharded: true,
    operations: [
      `A ${A} x 1 0 30000 0 0 1 s ["host",1]`,
      `A ${B} x 1 0 30000 0 0 1 s ["host",2]`,
      `A ${C} x 1 0 30000 0 0 1 s ["host",3]`,
      `L ${A} 0 0 0`,
    ],
  },
  'a lock that version 2 knows': {
    title: 'a lock shared with halocksmith 2',
    script: 'setnx',
    operations: [`A ${A} x 1 0 35000 0 0 0 - ["host",1]`, `A ${B} x 1 0 35000 0 0 1 - ["host",2]`, `R ${A} 65000`, `L ${A} 0 0 0`],
  },
  // Since b351d6e.
  'what came of a section': {
    title: 'cached results of once()',
    script: 'queue',
    operations: [
      `O ${A} x 1 0 30000 0 0 1 p ${ONCE}`,
      `O ${B} x 1 0 30000 0 0 1 p ${ONCE}`,
      `A ${C} x 1 0 30000 0 0 1 p ["host",3]`,
      `D 60000 ${A.length + 6} ${A} 0 0 0r"one"`,
      `O ${B} x 1 0 30000 0 ${token(1)} 1 p ${ONCE}`,
      `O ${D} x 1 0 30000 0 0 0 p ${ONCE}`,
      'G ',
      `L ${C} 0 0 0`,
      `O ${D} x 1 0 30000 0 0 0 p ${ONCE}`,
      `D 0 ${D.length + 6} ${D} 0 0 0u`,
    ],
  },
  'a thief, and a writer that becomes a reader': {
    title: 'steal and downgrade',
    script: 'queue',
    operations: [
      `A ${A} x 1 0 30000 0 0 1 p ["host",1]`,
      `S ${B} x 1 0 30000 0 0 0 p ["host",2]`,
      `A ${C} c 1 0 30000 0 0 1 p ["host",3]`,
      `W ${B} ${token(1, 1)}`,
      `L ${B} 0 0 0`,
    ],
  },
}

/**
 * Runs one step of a scenario with the scripts of a version.
 *
 * @param {{ redis: BareRedis, subscriber: BareRedis }} server two connections to one server
 * @param {ScriptFor} scriptFor
 * @param {Scenario} scenario
 * @param {number} index
 * @returns {Promise<Step>}
 */
async function runStep({ redis, subscriber }, scriptFor, { script, sharded, operations }, index) {
  const voterKey = script === 'voter' ? VOTER : undefined
  const oldPrefix = script === 'voter' || sharded ? undefined : PREFIX
  const { source } = scriptFor({ ...SETTINGS, oldPrefix, voterKey, protocol: script === 'setnx' ? 'setnx' : 'queue' })
  const parts = source.split("redis.call('TIME')")
  if (parts.length !== 2) throw new Error('the script must call TIME exactly once')
  const [kind, end] = sharded ? /** @type {const} */ (['SSUBSCRIBE', 'SUNSUBSCRIBE']) : /** @type {const} */ (['SUBSCRIBE', 'UNSUBSCRIBE'])
  const inboxes = SESSIONS.map((session) => `${sharded ? `${KEY}:` : PREFIX}inbox:${sha1(session)}`)
  /** @type {string[]} */
  const messages = []
  for (const inbox of inboxes) await subscriber.subscribe(inbox, (text) => messages.push(`${inbox} ${text}`), kind)
  const operation = String(operations[index])
  const callId = 'id:'
  const returned = await redis.command('EVAL', parts.join(`{'${START_S + index}', '0'}`), 1, KEY, operation, callId)
  // The reply arrives after all earlier messages.
  await subscriber.command('PING')
  for (const inbox of inboxes) await subscriber.unsubscribe(inbox, end)
  const reply = typeof returned === 'string' ? returned.split('\n')[1] : /** @type {unknown[]} */ (returned)[1]
  const { [VOTER]: _, ...keys } = await readKeys(redis)
  return { operation, reply, messages, keys }
}

/**
 * Runs all steps of a scenario. With `recorded`, each step starts from the recorded state of the previous one.
 *
 * @param {{ redis: BareRedis, subscriber: BareRedis }} server its data is deleted
 * @param {ScriptFor} scriptFor
 * @param {Scenario} scenario
 * @param {readonly Step[]} [recorded]
 * @returns {Promise<Step[]>}
 */
export async function runScenario(server, scriptFor, scenario, recorded) {
  const steps = []
  await load(server.redis, {})
  const run = /run_id:(\w+)/.exec(String(await server.redis.command('INFO', 'server')))?.[1]
  for (const index of scenario.operations.keys()) {
    if (recorded !== undefined) await load(server.redis, recorded[index - 1]?.keys ?? {})
    if (scenario.script === 'voter') await server.redis.command('HSET', VOTER, 'until', 0, 'longest', 30_000, 'run', `${run}`)
    steps.push(await runStep(server, scriptFor, scenario, index))
  }
  return steps
}

/**
 * Returns all keys of a server.
 *
 * @param {BareRedis} redis
 * @returns {Promise<Keys>}
 */
export async function readKeys(redis) {
  /** @type {Keys} */
  const found = {}
  for (const key of /** @type {string[]} */ (await redis.command('KEYS', '*')).sort()) {
    // 3.5.3 has no grace record, and every check changes it.
    if (key.endsWith('}:grace')) continue
    const type = String(await redis.command('TYPE', key))
    const ttlMs = Number(await redis.command('PTTL', key))
    // The TTL is rounded up, because a slow machine may read it seconds later.
    found[key] = { type, value: await readValue(redis, key, type), expiresInS: Math.ceil(ttlMs / 10_000) * 10 }
  }
  return found
}

/**
 * @param {BareRedis} redis
 * @param {string} key
 * @param {string} type
 */
async function readValue(redis, key, type) {
  if (type === 'string') return redis.command('GET', key)
  if (type === 'zset') return redis.command('ZRANGE', key, 0, -1, 'WITHSCORES')
  const fields = /** @type {string[]} */ (await redis.command('HGETALL', key))
  const pairs = fields.flatMap((field, i) => (i % 2 === 0 ? [[field, fields[i + 1]]] : []))
  return Object.fromEntries(pairs.sort(([a], [b]) => (`${a}` < `${b}` ? -1 : 1)))
}

/**
 * Replaces all keys of a server with recorded ones.
 *
 * @param {BareRedis} redis
 * @param {Keys} keys
 */
export async function load(redis, keys) {
  await redis.command('FLUSHALL')
  for (const [key, { type, value, expiresInS }] of Object.entries(keys)) {
    if (type === 'string') await redis.command('SET', key, String(value))
    if (type === 'hash') await redis.command('HSET', key, ...Object.entries(/** @type {Record<string, string>} */ (value)).flat())
    if (type === 'zset') {
      const members = /** @type {string[]} */ (value)
      for (const [i, member] of members.entries()) if (i % 2 === 0) await redis.command('ZADD', key, String(members[i + 1]), member)
    }
    if (expiresInS > 0) await redis.command('PEXPIRE', key, expiresInS * 1_000)
  }
}
