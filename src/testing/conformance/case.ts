/** A case of a conformance suite, for any test runner: `test(one.name, () => one.run())`. */
export interface ConformanceCase {
  /** The rule that it tests. */
  readonly name: string
  /** Why the case does not apply here. Show the reason, and don't call `run`. */
  readonly skip?: string
  /** Rejects with an AssertionError if the rule is broken. */
  run(): Promise<void>
}
