import { expect, test } from 'vitest'
import { CLIENTS, type Topology } from '../../scripts/client-matrix.mjs'
import { CLUSTER_LIBRARIES, LIBRARIES, SENTINEL_LIBRARIES } from '../support/clients/libraries.js'
import { read } from './tree.js'

/** The list of clients, the table of docs/clients.md and the tests that run on the clients agree. */

test('the table of docs/clients.md has the rows of the list', () => {
  const rows = CLIENTS.map(({ packages, on }) => {
    const cells = [on.server, on.sentinel, on.cluster].map((one) =>
      typeof one === 'string' ? 'no' : one.wake === 'none' ? 'polls' : 'yes',
    )
    return `| ${[packages, ...cells].join(' | ')} |`
  })
  expect(read('docs/clients.md').match(/^\| .* \| (?:yes|no|polls) \|$/gm)).toEqual([...new Set(rows)])
})

test.each([
  ['server', LIBRARIES],
  ['sentinel', SENTINEL_LIBRARIES],
  ['cluster', CLUSTER_LIBRARIES],
] as [Topology, readonly { readonly of?: string }[]][])('all that the list promises is tested: %s', (topology, libraries) => {
  const promised = CLIENTS.filter(({ on }) => typeof on[topology] !== 'string').map(({ id }) => id)
  const tested = new Set(libraries.flatMap(({ of }) => of ?? []))
  expect([...tested].sort()).toEqual(promised.sort())
})
