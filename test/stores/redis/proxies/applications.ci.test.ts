import { PROXY_KINDS } from '../../../support/servers/shards.js'
import { testApplications } from './application-suite.js'
import { CI_CLIENTS } from './applications.js'

for (const kind of PROXY_KINDS) testApplications(kind, CI_CLIENTS)
