import { testLibraries } from './orms/test-libraries.js'

testLibraries('ci')
