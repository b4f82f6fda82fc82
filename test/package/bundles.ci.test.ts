import { testBundlers } from './test-bundlers.js'

testBundlers([['esbuild', 'esm']])
