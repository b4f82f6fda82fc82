import { describe, test } from 'vitest'
import { type ClientUnderTest, clientConformance } from '../../../src/testing/client-conformance.js'
import type { ConnectedClient, Library } from './libraries.js'
import { type Selecting, waysToSelect } from './selecting.js'

/** The server or cluster that the client conformance cases run against. */
export interface Place<Address> {
  /** Called only when a case runs: the address is not known earlier. */
  where(): Address
  command(...args: string[]): Promise<unknown>
  readonly isCluster?: boolean
}

/** Runs the client adapter conformance suite on each library. */
export function testClients<Address>(libraries: readonly Library<Address>[], { where, command, isCluster }: Place<Address>): void {
  describe.each(libraries)('$name', ({ name, of, connect, resends, silent, unordered, wake, skip }) => {
    const create = () => connect(where())
    const selectByMethod = waysToSelect(name)['its method'] as Selecting
    const select =
      of === undefined || isCluster
        ? undefined
        : (underTest: ClientUnderTest, database: number) => selectByMethod((underTest as ConnectedClient).raw, database)
    for (const testCase of clientConformance({ make: create, command, select, resends, silent, unordered, isCluster }, wake)) {
      const reason = skip ?? testCase.skip
      test(testCase.name, async (context) => {
        if (reason !== undefined) context.skip(`not applicable: ${reason}`)
        await testCase.run()
      })
    }
  })
}
