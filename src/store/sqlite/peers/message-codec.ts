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

/** Returns undefined if the line is not a message: it was truncated, or written by another application. */
export function decodeMessage(line: string): SessionMessage | undefined {
  try {
    const { session, text }: Record<keyof StoredMessage, unknown> = JSON.parse(line)
    const isMessage = typeof session === 'string' && typeof text === 'string'
    return isMessage ? { session, payload: text } : undefined
  } catch {
    return undefined
  }
}
