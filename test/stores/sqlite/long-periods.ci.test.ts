import { join } from 'node:path'
import { beforeEach } from 'vitest'
import { DATABASE_FILE } from '../../../src/store/sqlite/directory/file-names.js'
import { openReadOnly } from '../../../src/store/sqlite/driver.js'
import { createTempDir } from '../../support/file/temp-dir.js'
import { testLongPeriods } from '../../support/store/long-period-suite.js'

let directory: string
// A store's time never decreases, so each test needs its own.
beforeEach(() => void (directory = createTempDir()))

testLongPeriods({
  getUrl: () => `file:${directory}`,
  async isStored(name) {
    const db = openReadOnly(join(directory, DATABASE_FILE))
    try {
      return db.prepare('SELECT 1 FROM names WHERE name = ?').get(`__halocksmith:${name}`) !== undefined
    } finally {
      db.close()
    }
  },
})
