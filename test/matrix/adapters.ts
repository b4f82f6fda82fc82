import { REPLACEABLE } from '../support/clients/libraries.js'

/** Version 4 of node-redis has branches of its own in its adapter. */
const NAMES = ['redis 6', 'redis 4', 'ioredis 6', 'GLIDE', 'redis 3']

/** Whether a library represents its adapter in fault tests. The conformance tests run on every version and mode. */
export const representsAdapter = ({ name }: { name: string }): boolean => NAMES.includes(name)

/** One client library for each adapter to a single server. */
export const ONE_PER_ADAPTER = REPLACEABLE.filter(representsAdapter)
