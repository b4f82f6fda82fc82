#!/usr/bin/env node
/** The entry point of the command line. It loads the rest only after it has started the thread for `run`. */

import { enableCompileCache } from './compile-cache.js'
import { recordInheritedFiles } from './process/inherited-files.js'
import { prestartCommandThread } from './process/spawn.js'

recordInheritedFiles()
// Start the thread for the command now: that takes about as long as everything else until the command begins.
if (process.argv[2] === 'run') prestartCommandThread()
enableCompileCache()
void import('./program.js').then(({ runProgram }) => runProgram(process.argv.slice(2)))
