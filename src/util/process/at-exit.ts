/** Tasks for the moment at which the process exits. They must be synchronous, because nothing continues after that. */

import { withSyncImmediates } from '../time/with-native-timers.js'

const tasks = new Set<() => void>()

/** Adds a task, or removes it if `active` is false. A task that is added during the exit runs after all others. */
export function atExit(task: () => void, active: boolean): void {
  if (!active) tasks.delete(task)
  else if (tasks.add(task).size === 1 && !process.listeners('exit').includes(doAll)) process.on('exit', doAll)
}

function doAll(): void {
  // Client libraries put off writing, and there is no later.
  withSyncImmediates(() => {
    for (const task of tasks) task()
  })
}
