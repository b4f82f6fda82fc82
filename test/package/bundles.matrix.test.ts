import { testBundlers } from './test-bundlers.js'

testBundlers([
  ['esbuild', 'cjs'],
  ['vite', 'esm'],
  ['webpack', 'cjs'],
])
