import { testBundlers } from './test-bundlers.js'

testBundlers([
  ['esbuild', 'cjs'],
  ['esbuild', 'esm'],
])
