#!/usr/bin/env node
/** Where the command line begins. This file loads little, because only what is loaded after `useCompiled` comes from the cache. */

import { useCompiled } from './compiled.js'
import { noteInheritedFiles } from './inherited-files.js'
import { prepare } from './starter.js'

noteInheritedFiles()
// Start the thread for the command now: that takes about as long as everything else until the command begins.
if (process.argv[2] === 'run') prepare()
useCompiled(process.argv[2] ?? '')
void import('./program.js')
