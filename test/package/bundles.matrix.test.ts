import { testBundlers } from './test-bundlers.js'

testBundlers([
  ['vite', 'esm'],
  ['webpack', 'cjs'],
])
