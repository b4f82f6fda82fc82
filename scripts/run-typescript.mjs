// @ts-check
// Runs a TypeScript program with the loader that vitest uses, because Node 20 cannot run TypeScript natively.
//
//   node scripts/run-typescript.mjs <file> [<argument> …]

import { resolve } from 'node:path'
import { runnerImport } from 'vite'
import { requireAsImport } from './require-as-import.mjs'

// Remove the file name, so that the program sees only its own arguments.
const [file = ''] = process.argv.splice(2, 1)
await runnerImport(resolve(file), { configFile: false, logLevel: 'warn', plugins: [requireAsImport] })
