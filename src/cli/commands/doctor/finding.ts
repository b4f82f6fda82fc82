/** The findings that `halocksmith doctor` reports. `--json` prints them as they are, so the field names are public. */

export const IS_OBSERVATION = Symbol('isObservation')

export interface Finding {
  /** A `note` needs no action, a `warning` is a risk, and a `problem` is a current failure. */
  readonly level: 'note' | 'warning' | 'problem'
  readonly what: string
  /** The possible consequence. Absent for a note that only states a fact. */
  readonly risk?: string
  /** The fix. Absent for a note that only states a fact. */
  readonly remedy?: string
  /** Marks a note about something that `doctor` could not check or judge. */
  readonly unchecked?: true
  /** See {@link observation} and {@link tradeOff}. JSON omits a symbol. */
  readonly [IS_OBSERVATION]?: true
}

export const note = (what: string): Finding => ({ level: 'note', what })
export const warning = (what: string, risk: string, remedy: string): Finding => ({ level: 'warning', what, risk, remedy })
export const problem = (what: string, risk: string, remedy: string): Finding => ({ level: 'problem', what, risk, remedy })
/** Reports a valid choice that has a cost. It does not affect the exit code. */
export const tradeOff = (what: string, risk: string, remedy: string): Finding => ({ ...note(what), risk, remedy, [IS_OBSERVATION]: true })
/** Reports a skipped check. It does not affect the exit code, because managed servers deny many commands that locks do not need. */
export const unchecked = (what: string, risk: string, remedy: string): Finding => ({
  ...note(`could not check ${what}`),
  risk,
  remedy,
  unchecked: true,
})
/** Reports something that may be a fault or ordinary slow work. It does not affect the exit code, because only the user can tell which. */
export const observation = (what: string, risk: string, remedy: string): Finding => ({
  ...note(what),
  risk,
  remedy,
  unchecked: true,
  [IS_OBSERVATION]: true,
})
