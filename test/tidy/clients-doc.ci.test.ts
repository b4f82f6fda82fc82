import { expect, test } from 'vitest'
import { CLIENTS, type Topology } from '../../scripts/client-matrix.mjs'
import { CLUSTER_LIBRARIES, LIBRARIES, SENTINEL_LIBRARIES } from '../support/clients/libraries.js'
import { read } from './project-files.js'

/** Checks that the client matrix, the tables in docs/redis-clients.md and the tested clients agree. */

test('the tables of current and old libraries match the client matrix', () => {
  const rows = CLIENTS.map(({ packages, on }) => {
    const cells = [on.server, on.sentinel, on.cluster].map((support) => (typeof support === 'string' ? 'no' : 'yes'))
    return `| ${[packages, ...cells].join(' | ')} |`
  })
  expect((read('docs/redis-clients.md') + read('docs/internals/edge-cases.md')).match(/^\| .* \| (?:yes|no) \|$/gm)?.sort()).toEqual(
    [...new Set(rows)].sort(),
  )
})

test.each([
  ['server', LIBRARIES],
  ['sentinel', SENTINEL_LIBRARIES],
  ['cluster', CLUSTER_LIBRARIES],
] as [Topology, readonly { readonly clientId?: string }[]][])('every supported client is tested: %s', (topology, libraries) => {
  const supported = CLIENTS.filter(({ on }) => typeof on[topology] !== 'string').map(({ id }) => id)
  const tested = new Set(libraries.flatMap(({ clientId }) => clientId ?? []))
  expect([...tested].sort()).toEqual(supported.sort())
})
