import { EXTERNAL_LIBRARIES } from './libraries.js'

/** node-redis 4 is listed separately because its adapter has version-specific branches. */
const NAMES = ['redis 6', 'redis 4', 'ioredis 6', 'GLIDE', 'redis 3']

/** Whether the fault tests use this library to cover its adapter. The conformance tests run on every version and mode. */
export const representsAdapter = ({ name }: { name: string }): boolean => NAMES.includes(name)

/** One client library for each single-server adapter. */
export const ONE_PER_ADAPTER = EXTERNAL_LIBRARIES.filter(representsAdapter)
