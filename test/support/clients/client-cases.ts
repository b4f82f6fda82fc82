import { describe, test } from 'vitest'
import { type ClientUnderTest, clientConformance } from '../../../src/testing/client-conformance.js'
import type { ConnectedClient, Library } from './libraries.js'
import { type Selecting, waysToSelect } from './selecting.js'

/** What the conformance cases of a client need of the place that it is connected to. */
export interface Place<Where> {
  /** Known when a case runs. */
  where(): Where
  command(...args: string[]): Promise<unknown>
  readonly isCluster?: boolean
}

/** The port's contract, on each of these libraries. */
export function testClients<Where>(libraries: readonly Library<Where>[], { where, command, isCluster }: Place<Where>): void {
  describe.each(libraries)('$name', ({ name, of, connect, resends, silent, unordered, wake, skip }) => {
    const make = () => connect(where())
    const byMethod = waysToSelect(name)['its method'] as Selecting
    const select =
      of === undefined || isCluster
        ? undefined
        : (made: ClientUnderTest, database: number) => byMethod((made as ConnectedClient).raw, database)
    for (const one of clientConformance({ make, command, select, resends, silent, unordered, isCluster }, wake)) {
      const reason = skip ?? one.skip
      test(one.name, async (context) => {
        if (reason !== undefined) context.skip(`not applicable: ${reason}`)
        await one.run()
      })
    }
  })
}
