import { test } from 'vitest'
import { openMemoryBackend } from './memory-records.js'
import { virtualSuite } from './virtual-suite.js'

for (const { name, run } of virtualSuite(openMemoryBackend)) test(name, run)
