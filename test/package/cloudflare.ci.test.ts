import { testCloudflare } from './test-cloudflare.js'

testCloudflare('ci')
