import { spawnWorker } from '../processes/processes.js'

const PROGRAM = new URL('./sql.mjs', import.meta.url)

/** A SQLite database opened by another process, which is killed like any other worker. */
export class RemoteDatabase {
  readonly process: ReturnType<typeof spawnWorker>

  constructor(file: string) {
    this.process = spawnWorker(PROGRAM, { file })
  }

  async run(sql: string): Promise<void> {
    this.process.send({ type: 'run', sql })
    await this.process.next('ran')
  }

  async read(sql: string): Promise<Record<string, unknown>[]> {
    this.process.send({ type: 'read', sql })
    return (await this.process.next('rows')).rows
  }
}
