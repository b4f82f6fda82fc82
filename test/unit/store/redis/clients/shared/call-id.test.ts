import { expect, test } from 'vitest'
import { createCallId } from '../../../../../../src/store/redis/clients/shared/call-id.js'
import { isReplyTo } from '../../../../../../src/store/redis/protocol/replies.js'

test('no call accepts the reply to another, whatever server time follows the ID', () => {
  const id = createCallId()
  const [count = ''] = /\d+(?=\D*$)/.exec(id) ?? []
  // The ID that a later call gets, once its number has one more digit.
  const laterId = id.replace(/\d+(?=\D*$)/, `${count}1`)

  expect(isReplyTo(id, `${id}1700000000000000\n1`)).toBe(true)
  expect(isReplyTo(id, `${laterId}1700000000000000\n1`)).toBe(false)
  expect(isReplyTo(laterId, `${id}1700000000000000\n1`)).toBe(false)
})
