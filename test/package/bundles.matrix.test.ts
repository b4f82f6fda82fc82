// Repeats test/package/bundles.ci.test.ts with other bundlers.

import { testBundlers } from './test-bundlers.js'

testBundlers([
  ['esbuild', 'cjs'],
  ['vite', 'esm'],
  ['webpack', 'cjs'],
])
