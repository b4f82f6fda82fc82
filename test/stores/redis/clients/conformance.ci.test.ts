import { testClients } from '../../../support/clients/client-cases.js'
import { isInDefaultSuite, LIBRARIES } from '../../../support/clients/libraries.js'
import { useRedis } from '../../../support/servers/redis.js'

/** Runs the client conformance suite against a real server, with the most common client libraries. */

const redis = useRedis()

testClients(LIBRARIES.filter(isInDefaultSuite), { getAddress: () => redis.port, command: (...args) => redis.command(...args) })
