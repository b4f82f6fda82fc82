import { testClients } from '../../support/clients/client-cases.js'
import { isCommon, LIBRARIES } from '../../support/clients/libraries.js'
import { useRedis } from '../../support/servers/redis.js'

/** The port's contract against a real server, on every other library that is installed, and in their other modes. */

const redis = useRedis()
const others = LIBRARIES.filter((library) => !isCommon(library))

testClients(others, { where: () => redis.port, command: (...args) => redis.command(...args) })
