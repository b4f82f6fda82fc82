/** Encodes a message as one line for the socket of another process, which may run another version. */

import type { Message } from '../documents/engine.js'

/** The transmitted form. Its field names must not change. */
interface StoredMessage {
  readonly session: string
  readonly text: string
}

export function encodeMessage(message: Message): string {
  const stored: StoredMessage = { session: message.session, text: message.text }
  return JSON.stringify(stored)
}

/** Returns undefined if the line is not JSON: it is incomplete, or another program wrote it. */
export function decodeMessage(line: string): Message | undefined {
  try {
    const stored = JSON.parse(line) as StoredMessage
    return { session: stored.session, text: stored.text }
  } catch {
    return undefined
  }
}
