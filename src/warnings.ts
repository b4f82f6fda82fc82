/** Warnings for whoever runs the program: on stderr, like Node's own, and on the channel `halocksmith:warning`. */

import { publish } from './events.js'
import { runOutsideContext } from './util/async/context.js'

/** @param code stable, in capitals; on stderr it begins with `HALOCKSMITH_` */
export function warn(code: string, message: string, name = ''): void {
  runOutsideContext(() => {
    publish('halocksmith:warning', { name, code, message })
    process.emitWarning(message, { type: 'HalocksmithWarning', code: `HALOCKSMITH_${code}` })
  })
}
