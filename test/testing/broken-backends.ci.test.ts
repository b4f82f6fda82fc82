import { expect, test } from 'vitest'
import { openMemoryBackend } from '../stores/records/memory-records.js'
import { virtualSuite } from '../stores/records/virtual-suite.js'
import { BROKEN_BACKENDS } from './broken-backends.js'

// test/stores/records/conformance.ci.test.ts shows that the backend passes without a mistake.
for (const [description, [mistake, ...casePrefixes]] of Object.entries(BROKEN_BACKENDS)) {
  test.each(casePrefixes)(`a backend that ${description} fails "%s"`, async (casePrefix) => {
    const cases = virtualSuite((database) => {
      const correct = openMemoryBackend(database)
      return { ...correct, ...mistake(correct, database) }
    })
    const runAll = async () => {
      for (const { name, run } of cases) if (name.startsWith(casePrefix)) await run()
    }
    // Any other error would come from a bug in the mistake.
    await expect(runAll()).rejects.toMatchObject({ name: expect.stringMatching(/^(AssertionError|StoreFailure)$/) })
  })
}
