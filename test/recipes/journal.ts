/** The file to which the processes of one fleet and the test append what happens. The checks read nothing else. */

import { appendFileSync, readFileSync } from 'node:fs'

export interface Entry {
  /**
   * - From a process: `ready`, `start` and `end` of a job, `blocked`, `lost`, `warning`, `error`, and the recipe's own types.
   * - From the test: the `tick` that starts a script, `stop`, `exit`, and the disturbances `kill`, `pause`, `outage`, `grace` and `release`,
   *   which last for `durationMs`.
   */
  readonly type: string
  readonly atMs: number
  /** The process. A disturbance without one affects all. */
  readonly id?: string
  readonly job?: string
  /** The lock's name. */
  readonly name?: string
  readonly note?: string
  readonly outcome?: 'done' | 'failed' | 'cut off'
  readonly code?: string | number | null
  readonly text?: string
  readonly durationMs?: number
  /** The tokens of a rate limiter's call. */
  readonly weight?: number
  /** A workflow's run, which is the owner of its lock. */
  readonly run?: string
  readonly step?: string
  /** The fencing token of a workflow's write. */
  readonly token?: number
  /** The cart's version after the write. */
  readonly version?: number
  /** The write uses `guard()`, and not a fence. */
  readonly isGuarded?: boolean
  /** The lock's signal had aborted when the write began. */
  readonly isAborted?: boolean
}

export class Journal {
  private readonly file: string
  private readonly entries: Entry[] = []
  private readLength = 0

  constructor(dir: string) {
    this.file = `${dir}/journal`
    appendFileSync(this.file, '')
  }

  write(type: string, fields: Partial<Entry> = {}): void {
    appendFileSync(this.file, `${JSON.stringify({ type, atMs: Date.now(), ...fields })}\n`)
  }

  /** Records a disturbance that lasts as long as `work`. */
  async during<T>(type: string, fields: Partial<Entry>, work: () => Promise<T>): Promise<T> {
    const atMs = Date.now()
    return work().finally(() => this.write(type, { ...fields, atMs, durationMs: Date.now() - atMs }))
  }

  /** Returns the entries in the order in which they were written. */
  read(): readonly Entry[] {
    const bytes = readFileSync(this.file)
    // The last line may be incomplete.
    const length = bytes.lastIndexOf('\n') + 1
    for (const line of bytes.toString('utf8', this.readLength, length).split('\n').slice(0, -1)) this.entries.push(JSON.parse(line))
    this.readLength = length
    return this.entries
  }

  /** Returns the start of each job that has not ended, in a process that has not exited. */
  getRunningJobs(): Entry[] {
    const entries = this.read()
    const ended = new Set(entries.flatMap(({ type, job, id }) => (type === 'end' ? job : type === 'exit' ? id : [])))
    return entries.filter(({ type, job, id }) => type === 'start' && !ended.has(job) && !ended.has(id))
  }
}
