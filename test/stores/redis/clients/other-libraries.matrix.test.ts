// Repeats test/stores/redis/clients/conformance.ci.test.ts with the other client libraries.

import { testClients } from '../../../support/clients/client-cases.js'
import { isInDefaultSuite, LIBRARIES } from '../../../support/clients/libraries.js'
import { useRedis } from '../../../support/servers/redis.js'

/** Runs the client adapter contract against a real server, on the remaining installed libraries and modes. */

const redis = useRedis()
const others = LIBRARIES.filter((library) => !isInDefaultSuite(library))

testClients(others, { getAddress: () => redis.port, command: (...args) => redis.command(...args) })
