/**
 * Records the properties whose type JSON loses, so that it can be restored after parsing: dates, undefined, special numbers and byte arrays.
 * Large results such as database rows often need nothing more, which avoids encoding the value a second time.
 */

import { types } from 'node:util'
import { isError } from '../../util/time/native-timers.js'
import { hasJsonForm } from './value-codec.js'

/** The type of a property, followed by its path. */
export type TypeAnnotation = readonly [kind: string, ...path: (string | number)[]]

/** Returns undefined if JSON loses more than annotations can restore. */
export function collectTypeAnnotations(value: unknown): TypeAnnotation[] | undefined {
  const annotations: TypeAnnotation[] = []
  const path: (string | number)[] = []
  const visit = (node: unknown, isJsonForm = false): boolean => {
    const kind = getAnnotationKind(node)
    if (kind !== undefined) annotations.push([kind, ...path])
    if (kind !== undefined || typeof node !== 'object' || node === null) return true
    const { toJSON } = node as { toJSON?: unknown }
    if (!isJsonForm && typeof toJSON === 'function' && !isError(node)) return visit(toJSON.call(node, ''), true)
    if (isLossyInJson(node)) return false
    for (const key of Array.isArray(node) ? node.keys() : Object.keys(node)) {
      const child = (node as Record<string | number, unknown>)[key]
      if (!hasJsonForm(child)) continue
      path.push(key)
      if (!visit(child)) return false
      path.pop()
    }
    return true
  }
  return visit(value) ? annotations : undefined
}

/** Restores the annotated properties in a parsed JSON value. */
export function applyTypeAnnotations(json: unknown, annotations: readonly TypeAnnotation[]): unknown {
  type Parent = Record<string | number, unknown>
  const box: Parent = { value: json }
  for (const [kind, ...path] of annotations) {
    const steps = ['value', ...path]
    const last = steps.pop() as string | number
    const parent = steps.reduce<Parent>((object, step) => object[step] as Parent, box)
    // Assigning to `__proto__` would not create a property.
    Object.defineProperty(parent, last, { value: reviveProperty(kind, parent[last]), configurable: true, enumerable: true, writable: true })
  }
  return box.value
}

function getAnnotationKind(value: unknown): string | undefined {
  if (value === undefined) return 'undefined'
  if (typeof value === 'number') return Object.is(value, -0) ? '-0' : Number.isFinite(value) ? undefined : String(value)
  if (typeof value !== 'object' || value === null) return undefined
  if (types.isDate(value)) return 'Date'
  return Buffer.isBuffer(value) ? 'Buffer' : types.isUint8Array(value) ? 'Uint8Array' : undefined
}

/** Whether JSON loses the contents of this value. */
function isLossyInJson(value: object): boolean {
  return types.isMap(value) || types.isSet(value) || ArrayBuffer.isView(value) || types.isAnyArrayBuffer(value) || isError(value)
}

function reviveProperty(kind: string, json: unknown): unknown {
  switch (kind) {
    case 'undefined':
      return undefined
    case 'Date':
      // biome-ignore lint/style/noRestrictedGlobals: the caller may test the result with `instanceof Date`
      return new Date((json as string | null) ?? Number.NaN)
    case 'Buffer':
      return Buffer.from((json as { data: number[] }).data)
    case 'Uint8Array':
      return Uint8Array.from(Object.values(json as Record<string, number>))
    default:
      return Number(kind)
  }
}
