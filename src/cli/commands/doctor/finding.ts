/** What `doctor` has found. */

export interface Finding {
  /** `note`: nothing to do. `warning`: something may go wrong. `problem`: something is wrong now. */
  readonly level: 'note' | 'warning' | 'problem'
  readonly what: string
  /** What may come of it. Absent for notes, unless they are `unchecked`. */
  readonly risk?: string
  /** What to do about it. Absent for notes, unless they are `unchecked`. */
  readonly remedy?: string
  /** Marks a note about a check that could not be made. */
  readonly unchecked?: true
}

export const note = (what: string): Finding => ({ level: 'note', what })
export const warning = (what: string, risk: string, remedy: string): Finding => ({ level: 'warning', what, risk, remedy })
export const problem = (what: string, risk: string, remedy: string): Finding => ({ level: 'problem', what, risk, remedy })
/**
 * A check could not be made, for example because a permission is missing. That is no evidence of a fault, so it does not affect the exit
 * code: managed servers forbid many commands that locks do not need.
 */
export const unchecked = (what: string, risk: string, remedy: string): Finding => ({
  ...note(`could not check ${what}`),
  risk,
  remedy,
  unchecked: true,
})
