import { type Counts, countBy } from './resources.mjs'
import { eventually } from './until.js'

export { type Counts, heapUsedAfterGc, listenerCounts, type ResourceTracker, trackResources } from './resources.mjs'

/** Counts the resources that keep this process alive. Unref'd timers and sockets are not included: see {@link trackResources}. */
export function activeResources(): Counts {
  return countBy(process.getActiveResourcesInfo(), (kind) => kind)
}

/** Returns the counts that have increased since `before`, with the increase; empty if nothing leaked. */
export function getIncreases(before: Counts, now: Counts): Counts {
  const increases = Object.entries(now).map(([kind, count]) => [kind, count - (before[kind] ?? 0)] as const)
  return Object.fromEntries(increases.filter(([, count]) => count > 0))
}

/** Asserts that no resources beyond `before` keep the process alive. It retries, because closing a socket takes a tick or two. */
export async function expectNoMoreResources(before: Counts, withinMs = 1_000): Promise<void> {
  await eventually(
    () => {
      const increases = getIncreases(before, activeResources())
      if (Object.keys(increases).length > 0) throw new Error(`leaked resources: ${JSON.stringify(increases)}`)
    },
    { description: 'no leaked resources', timeoutMs: withinMs },
  )
}
