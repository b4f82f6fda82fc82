// Repeats test/stores/redis/conformance/redis-store.ci.test.ts with an external Sentinel client.

import { getLibrary, SENTINEL_LIBRARIES } from '../../../support/clients/libraries.js'
import { useReplicaSet } from '../../../support/servers/replicas.js'
import { testStores } from '../../../support/store/store-cases.js'

/** Runs the store contract on an external Sentinel client. ioredis is omitted: it uses the adapter that the single-server tests cover. */

const replicas = useReplicaSet({ replicas: 1, sentinels: 3, shared: true })

testStores([getLibrary(SENTINEL_LIBRARIES, 'redis 6')], () => replicas.set)
