import { vi } from 'vitest'
import { sha1 } from '../../../src/store/redis/protocol/messages.js'
import type { SessionListener } from '../../../src/store/store.js'
import { getSessionId } from '../../../src/util/claim-id.js'

/** Creates a listener whose methods are spies. */
export function createSpyListener() {
  return {
    granted: vi.fn<SessionListener['granted']>(),
    changed: vi.fn<SessionListener['changed']>(),
    othersWait: vi.fn<SessionListener['othersWait']>(),
    restored: vi.fn<SessionListener['restored']>(),
    disconnected: vi.fn<SessionListener['disconnected']>(),
    warning: vi.fn<SessionListener['warning']>(),
  }
}

/** Builds a notification for a session as the scripts do: a payload such as `c 1`, followed by its signature. */
export const signMessage = (session: string, payload: string): string => `${payload} ${sha1(payload + session)}`

/** Builds the notification with which the scripts prompt a claim to retry. */
export const retryHintFor = (id: string): string => signMessage(getSessionId(id), `c ${id.slice(id.indexOf('.') + 1)}`)
