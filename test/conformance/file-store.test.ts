import { fileSuite } from '../support/file/file-suite.js'
import { testCases } from '../support/store/store-cases.js'

testCases('a folder of this machine', fileSuite('local'))
