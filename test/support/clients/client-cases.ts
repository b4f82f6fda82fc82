import { describe, test } from 'vitest'
import { type ClientUnderTest, clientConformance } from '../../../src/testing/conformance/client/suite.js'
import type { ConnectedClient, Library } from './libraries.js'
import { getSelectMethods, type SelectDatabase } from './select-database.js'

/** The server or cluster that the client conformance cases run against. */
export interface ClientTarget<Address> {
  /** Called only when a case runs: the address is not known earlier. */
  getAddress(): Address
  command(...args: string[]): Promise<unknown>
  readonly isCluster?: boolean
}

/** Runs the client adapter conformance suite on each library. */
export function testClients<Address>(
  libraries: readonly Library<Address>[],
  { getAddress, command, isCluster }: ClientTarget<Address>,
): void {
  describe.each(libraries)('$name', ({ name, clientId, connect, resends, silent, unordered, wake, skip }) => {
    const create = () => connect(getAddress())
    const selectByMethod = getSelectMethods(name)['its method'] as SelectDatabase
    const select =
      clientId === undefined || isCluster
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
