/**
 * Lists the members of a value that JSON changes, so that they can be restored afterwards: dates, undefined, some numbers, and bytes. Large
 * results, such as rows of a database, often need no more than that.
 */

import { types } from 'node:util'
import { isError } from '../../util/time/native-timers.js'
import { hasJsonForm } from './value-codec.js'

/** The type of a member, and the path to it. */
export type TypeAnnotation = readonly [kind: string, ...path: (string | number)[]]

/** @returns undefined: JSON changes more than such members */
export function collectTypeAnnotations(value: unknown): TypeAnnotation[] | undefined {
  const leaves: TypeAnnotation[] = []
  const path: (string | number)[] = []
  /** Returns false if JSON changes more than leaves. */
  const visit = (given: unknown, isAsked = false): boolean => {
    const kind = leafKind(given)
    if (kind !== undefined) leaves.push([kind, ...path])
    if (kind !== undefined || typeof given !== 'object' || given === null) return true
    const { toJSON } = given as { toJSON?: unknown }
    if (!isAsked && typeof toJSON === 'function' && !isError(given)) return visit(toJSON.call(given, ''), true)
    if (isMore(given)) return false
    for (const key of Array.isArray(given) ? given.keys() : Object.keys(given)) {
      const member = (given as Record<string | number, unknown>)[key]
      if (!hasJsonForm(member)) continue
      path.push(key)
      if (!visit(member)) return false
      path.pop()
    }
    return true
  }
  return visit(value) ? leaves : undefined
}

/** Restores these members in a value that was read from JSON. */
export function applyTypeAnnotations(json: unknown, leaves: readonly TypeAnnotation[]): unknown {
  type Parent = Record<string | number, unknown>
  const box: Parent = { value: json }
  for (const [kind, ...path] of leaves) {
    const steps = ['value', ...path]
    const last = steps.pop() as string | number
    const parent = steps.reduce<Parent>((around, step) => around[step] as Parent, box)
    // By assignment, `__proto__` would not become a member.
    Object.defineProperty(parent, last, { value: leafFrom(kind, parent[last]), configurable: true, enumerable: true, writable: true })
  }
  return box.value
}

function leafKind(value: unknown): string | undefined {
  if (value === undefined) return 'undefined'
  if (typeof value === 'number') return Object.is(value, -0) ? '-0' : Number.isFinite(value) ? undefined : String(value)
  if (typeof value !== 'object' || value === null) return undefined
  if (types.isDate(value)) return 'Date'
  return Buffer.isBuffer(value) ? 'Buffer' : types.isUint8Array(value) ? 'Uint8Array' : undefined
}

/** Whether JSON loses content of this value. */
function isMore(value: object): boolean {
  return types.isMap(value) || types.isSet(value) || ArrayBuffer.isView(value) || types.isAnyArrayBuffer(value) || isError(value)
}

function leafFrom(kind: string, json: unknown): unknown {
  switch (kind) {
    case 'undefined':
      return undefined
    case 'Date':
      // biome-ignore lint/style/noRestrictedGlobals: it is the caller's, who may ask whether it is a Date
      return new Date((json as string | null) ?? Number.NaN)
    case 'Buffer':
      return Buffer.from((json as { data: number[] }).data)
    case 'Uint8Array':
      return Uint8Array.from(Object.values(json as Record<string, number>))
    default:
      return Number(kind)
  }
}
