import { expect, test, vi } from 'vitest'
import { createDriverForClient } from '../../../../../src/store/postgres/drivers/drivers.js'

test('closes the connection if the server rejects its first statement', async () => {
  const destroy = vi.fn()
  class Client {
    readonly connection = { stream: { on() {}, destroy } }
    readonly processID = 1
    readonly on = () => this
    readonly unref = () => {}
    readonly connect = (done: () => void) => done()
    readonly end = async () => {}
    readonly query = () => Promise.reject(new Error('canceling statement due to statement timeout'))
  }
  const connecting = createDriverForClient({ options: {}, Client }).connect({ onNotification: () => {}, onClosed: () => {} })
  await expect(connecting).rejects.toThrow('statement timeout')
  expect(destroy).toHaveBeenCalledOnce()
})
