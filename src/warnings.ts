/** Emits warnings for operators: on the `halocksmith:warning` channel, and to a locksmith's `onWarning` or else as process warnings. */

import { publish } from './events.js'
import { runOutsideContext } from './util/async/context.js'

/** The argument of the `onWarning` option. */
export interface LockWarning {
  /** Identifies the kind of warning, such as `UNREACHABLE`. Codes are stable across releases; messages are not. */
  readonly code: string
  /** What is wrong, and what to do about it. */
  readonly message: string
}

/** The destination of a locksmith's warnings. All locksmiths without `onWarning` share one. */
export class Warnings {
  private readonly emittedKeys = new Set<string>()

  constructor(private readonly onWarning?: (warning: LockWarning) => unknown) {}

  /** @param code a stable upper-case code, which the process warning prefixes with `HALOCKSMITH_` */
  warn(code: string, message: string, name = ''): void {
    runOutsideContext(() => {
      this.publish(code, message, name)
      if (this.onWarning === undefined) process.emitWarning(message, { type: 'HalocksmithWarning', code: `HALOCKSMITH_${code}` })
    })
  }

  /** Warns only once for each `key`, which must not vary with the lock name. */
  warnOnce(code: string, message: string, key = message, name = ''): void {
    if (this.emittedKeys.has(key)) return
    this.emittedKeys.add(key)
    this.warn(code, message, name)
  }

  /** Reports a warning that is never printed. */
  publish(code: string, message: string, name: string): void {
    publish('halocksmith:warning', { name, code, message })
    // A callback that throws or rejects must not affect a lock.
    new Promise((resolve) => resolve(this.onWarning?.({ code, message }))).catch(() => undefined)
  }
}

export const processWarnings = new Warnings()
