// @ts-check
// The entry point of a worker process. The parent (workers.mjs) first names the workload, and then calls the methods of that workload's
// worker over IPC.

/** @typedef {{ call: number, method: string, argument: any }} Call */

/** @type {Record<string, (argument: any) => unknown>} */
let worker = {}

// The IPC channel closes however the parent exits.
process.on('disconnect', () => process.exit())

process.on('message', async (/** @type {Call} */ { call, method, argument }) => {
  try {
    const result = method === 'start' ? await start(argument) : await worker[method]?.(argument)
    reply({ call, result })
  } catch (error) {
    reply({ call, error: error instanceof Error ? error.stack : String(error) })
  }
})

/** @param {object} message */
function reply(message) {
  // The callback ignores the error if the parent has already exited.
  process.send?.(message, undefined, undefined, () => {})
}

/** @param {{ workload: string, setup: any }} argument */
async function start({ workload, setup }) {
  // Load only this workload, because the others would add time and memory to the measurement.
  const { createWorker } = await import(`../workloads/${workload}.mjs`)
  worker = await createWorker(setup)
}
