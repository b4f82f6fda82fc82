/** Encodes the operation `lua/ops/check-grace.lua`, and parses its reply. */

import type { GraceRecord } from '../../grace-record.js'
import type { Operation } from '../protocol/operations.js'
import { type OperationReply, replyToString, unexpectedReplyFailure } from '../protocol/replies.js'
import { parseServer, type RedisServer } from './server-rules.js'

/** Stands for a missing value in the request and the reply. */
export const NONE = '-'

export interface GraceRequest {
  /** Identifies the answers of one store. {@link NONE} only reads. */
  readonly caller: string
  /** The end of the name of the channel for calls. */
  readonly channel?: string | undefined
  /** The last call that was received on that channel. */
  readonly call?: string | undefined
  readonly verifiedStamp?: string | undefined
  /** Replaces the record, unless it or the server has changed since the reply `seen`. */
  readonly revision?: { readonly seen: GraceReply; readonly record: GraceRecord<RedisServer>; readonly graceMs: number } | undefined
}

export interface GraceReply {
  readonly stamp: string
  readonly record: GraceRecord<RedisServer> | undefined
  readonly server: RedisServer
  readonly evicts: boolean
  readonly nowMs: number
  /** The call that this operation has published, or {@link NONE}. */
  readonly ownCall: string
  /** For how long the answers to a call are still awaited, or 0. */
  readonly callMs: number
  readonly isReplaced: boolean
}

export function encodeGrace(request: GraceRequest): Operation<GraceReply> {
  const { caller, channel = NONE, call = NONE, verifiedStamp = NONE, revision } = request
  let text = `K ${caller} ${channel} ${call} ${verifiedStamp}`
  if (revision !== undefined) {
    const { seen, record, graceMs } = revision
    // The script keeps the server and its last use in fields of their own.
    const { server: _server, usedMs: _usedMs, ...conclusions } = record
    text += ` ${seen.stamp} ${seen.server.runId} ${graceMs} ${JSON.stringify(conclusions)}`
  }
  return { kind: 'grace', isHolder: true, retryable: true, text, parse: parseGraceReply }
}

function parseGraceReply({ fields, serverNowMs: nowMs }: OperationReply): GraceReply {
  const [, stamp = '', json = '', storedServer = '', used, server = '', uptime, callMs, isReplaced, ownCall] = fields.map(replyToString)
  if (ownCall === undefined) throw unexpectedReplyFailure(fields)

  // The uptime is a difference of whole seconds.
  const startedByMs = uptime === NONE ? undefined : (Math.floor(nowMs / 1_000) - Number(uptime) + 1) * 1_000
  const conclusions = parseConclusions(json)
  return {
    stamp,
    record: conclusions && { ...conclusions, server: parseServer(storedServer), usedMs: Number(used) },
    server: { ...parseServer(server), startedByMs },
    evicts: server.endsWith(' 1'),
    nowMs,
    ownCall,
    callMs: Number(callMs),
    isReplaced: isReplaced === '1',
  }
}

/** A damaged record is replaced like a missing one. */
function parseConclusions(json: string): GraceRecord<RedisServer> | undefined {
  try {
    return JSON.parse(json) ?? undefined
  } catch {
    return undefined
  }
}
