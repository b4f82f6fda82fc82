/** What `doctor` has found. */

export interface Finding {
  /** `note`: nothing to do. `warning`: something may go wrong. `problem`: something is wrong now. */
  readonly level: 'note' | 'warning' | 'problem'
  readonly what: string
  /** What may come of it. Absent for notes. */
  readonly risk?: string
  /** What to do about it. Absent for notes. */
  readonly remedy?: string
}

export const note = (what: string): Finding => ({ level: 'note', what })
export const warning = (what: string, risk: string, remedy: string): Finding => ({ level: 'warning', what, risk, remedy })
export const problem = (what: string, risk: string, remedy: string): Finding => ({ level: 'problem', what, risk, remedy })
/**
 * Something could not be checked: a right is missing, or the server does not tell. Without this warning it would look as if all were well.
 */
export const unseen = (what: string, risk: string, remedy: string): Finding => warning(`could not check ${what}`, risk, remedy)
