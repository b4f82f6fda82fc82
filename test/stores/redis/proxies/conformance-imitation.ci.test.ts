import { IMITATION } from '../../../support/servers/shards.js'
import { CI_CLIENTS } from './applications.js'
import { testConformance } from './conformance-suite.js'

testConformance(IMITATION, CI_CLIENTS)
