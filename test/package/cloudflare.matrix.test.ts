// Repeats test/package/cloudflare.ci.test.ts with postgres.js, and with the oldest compatibility date.

import { testCloudflare } from './test-cloudflare.js'

testCloudflare('matrix')
