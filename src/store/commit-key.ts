/** On MySQL, a commit row shows that a guarded transaction has committed. See `fence/guard-record.ts`. */

/** The key is as long as the guard row's, which may have the maximum length. */
export function toCommitKey(guardKey: string): string {
  return guardKey.replace(/\tguard$/, '\tended')
}
