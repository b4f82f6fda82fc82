import { testSetups } from './test-setups.js'

testSetups('ci')
