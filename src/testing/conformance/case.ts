/** A test case of a conformance suite. Works with any test runner: `test(name, { skip }, run)`. */
export interface ConformanceCase {
  /** The behavior that the case tests. In the store suite, the name starts with a group and a colon, such as `leases:`. */
  readonly name: string
  /** If set, the reason why the case does not apply. Report the case as skipped and do not call `run`. */
  readonly skip?: string
  /** Runs the case. Rejects with an `AssertionError` if the implementation does not conform. */
  run(): Promise<void>
}
