/** Runs cleanup tasks on the process's `exit` event. They must be synchronous, because the event loop has stopped by then. */

import { withSyncImmediates } from '../time/with-native-timers.js'

const tasks = new Set<() => void>()

/** Registers a task, or unregisters it if `active` is false. A task that is registered during exit runs after all others. */
export function atExit(task: () => void, active: boolean): void {
  if (!active) tasks.delete(task)
  else if (tasks.add(task).size === 1 && !process.listeners('exit').includes(runTasks)) process.on('exit', runTasks)
}

function runTasks(): void {
  // Client libraries defer their writes with setImmediate(), which no longer fires.
  withSyncImmediates(() => {
    for (const task of tasks) task()
  })
}
