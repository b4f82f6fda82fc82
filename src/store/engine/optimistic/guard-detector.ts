/**
 * Finds out whether a user's transaction guards a lock. A write that checks the guard row also finds it locked during a concurrent write,
 * but that changes the row's version. So the evidence is a guard row that is locked twice at the same version.
 */
export class GuardDetector {
  isGuarded = false
  private lockedAtVersion: number | undefined

  /** @param version the row's version after a reservation. If it is the next one, nothing else has changed the row */
  recordReservation(version: number): void {
    if (this.lockedAtVersion === version - 1) this.lockedAtVersion = version
  }

  /**
   * Returns whether this round was needed to detect the guard, and is therefore no loss to another process.
   *
   * @param isCertain the guard row was checked separately, which cannot mistake a concurrent write for a guard
   */
  recordLocked(version: number, isCertain: boolean): boolean {
    const wasGuarded = this.isGuarded
    const isFirst = this.lockedAtVersion === undefined
    this.isGuarded = isCertain || this.lockedAtVersion === version
    this.lockedAtVersion = version
    return !wasGuarded && (isFirst || this.isGuarded)
  }

  recordUnlocked(): void {
    this.isGuarded = false
    this.lockedAtVersion = undefined
  }
}
