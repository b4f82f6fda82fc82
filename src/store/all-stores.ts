/** Lists all stores, for the main entry point, the v2 API, the command line and the worker thread. */

import { mongodbProvider } from './mongodb/provider.js'
import { mysqlProvider } from './mysql/provider.js'
import { postgresProvider } from './postgres/provider.js'
import { redisProvider } from './redis/provider.js'
import { sqliteProvider } from './sqlite/provider.js'
import { createStoreSet } from './store-set.js'
import { explainUnsupportedClient } from './unsupported-clients.js'

const PROVIDERS = [sqliteProvider, postgresProvider, mysqlProvider, mongodbProvider, redisProvider] as const
export type BuiltInProvider = (typeof PROVIDERS)[number]

export const ALL_STORES = createStoreSet(PROVIDERS, explainUnsupportedClient)
