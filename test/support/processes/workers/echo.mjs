// @ts-check
/** Echoes every message, and prints, exits or disconnects on request. For the tests of `processes.ts`. */
import { args, disconnect, onMessage, send } from './channel.mjs'

send({ type: 'args', args })
onMessage((message) => {
  if (message.type === 'print') console.log(message.text)
  if (message.type === 'exit') process.exit(message.code)
  if (message.type === 'leave') disconnect()
  send(message)
})
