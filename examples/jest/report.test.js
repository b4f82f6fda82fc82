const { TestStore } = require('halocksmith/testing')

const mockStore = new TestStore()
jest.mock('halocksmith', () => {
  const halocksmith = jest.requireActual('halocksmith')
  return Object.assign((options) => halocksmith({ ...options, store: mockStore }), halocksmith)
})

// The module under test.
const lock = require('halocksmith')({ timeout: 120, retries: 0 })
const report = (callback) => {
  lock('report', (err, release) => {
    if (err) return callback(err)
    release(callback)
  })
}

test('fails while the store is unreachable', (done) => {
  mockStore.disconnect()
  report((err) => {
    expect(err.code).toBe('LOCK_UNAVAILABLE')
    mockStore.reconnect()
    report(done)
  })
})
