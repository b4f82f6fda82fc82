/** Runs promtool, which evaluates Prometheus rules on given series. */

import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { beforeAll, beforeEach, onTestFinished } from 'vitest'

/** A series in promtool's notation, with one value per scrape: `1 1 2`. `_` is a missing sample. */
export interface Series {
  readonly series: string
  readonly values: string
}

export interface RuleQuery {
  /** The contents of a rules file. */
  readonly rules: string
  readonly series: readonly Series[]
  /** The scrape and evaluation interval. */
  readonly everyS: number
  readonly query: string
  readonly atS: number
}

const promtool = (...args: string[]) => spawnSync('promtool', args, { encoding: 'utf8' })

/** Skips the tests of a file or suite if promtool is not installed. */
export function usePromtool(): void {
  let isMissing = false
  beforeAll(() => {
    isMissing = promtool('--version').error !== undefined
  })
  beforeEach(({ skip }) => skip(isMissing, "promtool is not installed: it is in Debian's prometheus package"))
}

/** Validates a rules file. Returns promtool's error output, or an empty string if the file is valid. */
export function checkRules(file: string): string {
  const { status, stdout, stderr } = promtool('check', 'rules', file)
  return status === 0 ? '' : stdout + stderr
}

/** Returns the label set of each query result, as `{a="b"}`. */
export function evaluateQuery({ rules, series, everyS, query, atS }: RuleQuery): string[] {
  const dir = mkdtempSync(join(tmpdir(), 'halocksmith-alerts-'))
  onTestFinished(() => rmSync(dir, { recursive: true, force: true }))
  writeFileSync(join(dir, 'rules.yml'), rules)
  // promtool prints the actual results only when they differ from the expected ones.
  const promql_expr_test = [{ expr: query, eval_time: `${atS}s`, exp_samples: [{ labels: 'expected', value: -1 }] }]
  const tests = [{ interval: `${everyS}s`, input_series: series, promql_expr_test }]
  const file = join(dir, 'test.yml')
  writeFileSync(file, JSON.stringify({ rule_files: ['rules.yml'], evaluation_interval: `${everyS}s`, tests }))
  const { stdout, stderr } = promtool('test', 'rules', file)
  const got = /^\s*got: *(.*)$/m.exec(stdout + stderr)?.[1]
  if (got === undefined) throw new Error(`promtool: ${stdout}${stderr}`)
  return (got.match(/\{.*?\}/g) ?? []).sort()
}
