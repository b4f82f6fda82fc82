import { expect, test, vi } from 'vitest'

test.each([
  ['Cloudflare-Workers', true],
  ['Node.js/24', false],
])('a runtime with WebSocketPair and the user agent %s is workerd: %s', async (userAgent, expected) => {
  vi.stubGlobal('WebSocketPair', class {})
    .stubGlobal('navigator', { userAgent })
    .resetModules()
  expect((await import('../../../src/util/runtime.js')).IS_WORKERD).toBe(expected)
})
