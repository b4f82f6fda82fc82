/** Encodes a message as one line for the socket of another process, which may run another version. */

import type { SessionMessage } from '../../engine/documents/backend.js'

/** The wire format. Its field names must not change. */
interface StoredMessage {
  readonly session: string
  readonly text: string
}

export function encodeMessage(message: SessionMessage): string {
  const stored: StoredMessage = { session: message.session, text: message.payload }
  return JSON.stringify(stored)
}

/** Returns undefined if the line is not valid JSON: it was truncated, or written by another application. */
export function decodeMessage(line: string): SessionMessage | undefined {
  try {
    const stored = JSON.parse(line) as StoredMessage
    return { session: stored.session, payload: stored.text }
  } catch {
    return undefined
  }
}
