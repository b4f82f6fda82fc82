// @ts-check
// Runs a program that is written in TypeScript, with the same loader as vitest runs the tests with: Node 20 can't by itself.
//
//   node scripts/run-typescript.mjs <file> [<argument> …]

import { resolve } from 'node:path'
import { runnerImport } from 'vite'
import { requireAsImport } from './require-as-import.mjs'

// The program sees its own arguments only.
const [file = ''] = process.argv.splice(2, 1)
await runnerImport(resolve(file), { configFile: false, logLevel: 'warn', plugins: [requireAsImport] })
