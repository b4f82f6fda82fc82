// @ts-check
/** Writes `docs/clients.md`. Its table comes from the list that the tests use. */
import { writeFileSync } from 'node:fs'
import { CLIENTS } from './client-matrix.mjs'

/** @typedef {import('./client-matrix.mjs').ClientLibrary} ClientLibrary */
/** @typedef {import('./client-matrix.mjs').Support} Support */

const INTRO = `# Clients

<!-- Made by scripts/generate-clients-doc.mjs from scripts/client-matrix.mjs: change these, and run \`npm run docs:clients\`. -->

For Redis, halocksmith makes its own connection, without a client library. To use a client that you have already, pass it on:

\`\`\`js
const locksmith = createLocksmith({ client })
\`\`\`
`

const NOTES = `Where it says "polls", a waiter asks five times a second, instead of being notified.

## All libraries

- halocksmith never closes your client. Your connection decides whether the process stays alive.
- Messages for waiters arrive on separate connections with the same settings. These log in as the client was made: if you log it in by \`AUTH\` afterwards, pass
  that login to the library as options, too.
- If your connection stops answering, or its server has become a replica, locks continue on a new connection. Yours is left as it is, so your own commands can
  fail until you reconnect it.
- All locks of a locksmith are in the database that your client is in when the first one is asked for, whatever your program selects later.
- Do not set a key prefix in the client (\`keyPrefix\` in ioredis, \`prefix\` in \`redis\` 2 and 3): processes with different prefixes do not exclude each other.
  Use the option \`prefix\` of \`createLocksmith\`.

## Single libraries

**\`redis\` 4 to 6**

- Add a listener for \`error\`. Without one, a lost connection ends the process.
- Pass the client itself, not its \`legacy()\` view and not a pool.
- On a Cluster, prefer version 6: earlier ones do not find the new primary after a failover by themselves.

**\`ioredis\`, \`iovalkey\`**

- With sentinels, set \`failoverDetector: true\`. Otherwise the client writes to a replaced primary for about ten seconds. A warning says so.
- After an outage, version 6 takes up to five seconds to connect again, and locks wait for that. \`retryStrategy\` changes it.

**\`@valkey/valkey-glide\`**

- GLIDE prints error replies to the standard output. \`Logger.setLoggerConfig('off')\` turns that off.
- \`requestTimeout\` (250 ms by default) also limits lock commands, and \`connectionBackoff\` decides how soon locks work again after an outage.

**\`redis\` 0.7, \`haredis\`**

- These clients can't be duplicated, so no new connection replaces one that stops answering.
- \`haredis\` does not run on Node.js 23 or later. It sends \`CONFIG SET slave-read-only no\` to your servers, and locks are only as safe as its failover.

**Bun's \`RedisClient\`** never subscribes again after a lost connection.
`

/** @returns {string} the page */
export function clientsPage() {
  // Versions that are equal in all have one row.
  const rows = new Set(CLIENTS.map(({ packages, on }) => row([packages, cell(on.server), cell(on.sentinel), cell(on.cluster)])))
  return [INTRO, row(['library', 'one server', 'Sentinel', 'Cluster']), row(['---', '---', '---', '---']), ...rows, '', NOTES].join('\n')
}

/** @param {readonly string[]} cells */
const row = (cells) => `| ${cells.join(' | ')} |`

/** @param {Support | string} support */
function cell(support) {
  if (typeof support === 'string') return 'no'
  return support.wake === 'none' ? 'polls' : 'yes'
}

if (process.argv[1] === new URL(import.meta.url).pathname) writeFileSync(new URL('../docs/clients.md', import.meta.url), clientsPage())
