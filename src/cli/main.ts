#!/usr/bin/env node
/** The CLI entry point. It starts the command thread for `run` before it loads the rest of the CLI. */

import { enableCompileCache } from './compile-cache.js'
import { recordInheritedFiles } from './process/inherited-files.js'
import { prestartCommandThread } from './process/spawn.js'

recordInheritedFiles()
// Starting the thread takes about as long as all other work before the command is spawned, so the two overlap.
if (process.argv[2] === 'run') prestartCommandThread()
enableCompileCache()
void import('./program.js').then(({ runProgram }) => runProgram(process.argv.slice(2)))
