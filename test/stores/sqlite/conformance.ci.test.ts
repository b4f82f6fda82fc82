import { fileSuite } from '../../support/file/file-suite.js'
import { testCases } from '../../support/store/store-cases.js'

testCases('SQLite store in a local directory', fileSuite('local'))
