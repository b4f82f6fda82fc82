import { test } from 'vitest'
import { findPostgres, NO_POSTGRES } from '../../../../scripts/postgres-server.mjs'
import { useWorkers } from '../../../support/processes/processes.js'
import { useLocksInPostgres } from '../../../support/servers/postgres-locks.js'
import { POSTGRES } from './postgres.js'
import { RUN_MS, surviveFaults } from './survive.js'

useLocksInPostgres()
useWorkers('file')

test(`four processes with four claims each survive server faults on ${POSTGRES.name}`, { timeout: RUN_MS }, async (context) => {
  if (findPostgres() === undefined) return context.skip(NO_POSTGRES)
  await surviveFaults(POSTGRES, context)
})
