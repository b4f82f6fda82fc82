// @ts-check
/** Plants each fault of faults.mjs in a copy of the project, and expects its test to fail only then. */

import { availableParallelism } from 'node:os'
import { ProjectCopy } from './copy.mjs'
import { FAULTS } from './faults.mjs'
import { findOutdatedFaults } from './outdated.mjs'

/** @typedef {import('./faults.mjs').Fault} Fault */

/**
 * @param {readonly string[]} only restricts the run to the faults whose name, promise or file contains one of these strings
 * @returns {Promise<boolean>} whether all faults still apply, and the selected ones were found
 */
export async function runPlantedFaults(only) {
  const problems = findOutdatedFaults()
  const isSelected = (/** @type {string[]} */ ...fields) => only.length === 0 || only.some((text) => fields.join('\n').includes(text))
  const queue = Object.entries(FAULTS).flatMap(([promise, faults]) => faults.filter(({ name, file }) => isSelected(promise, name, file)))
  if (queue.length === 0) problems.push(`no fault matches: ${only.join(', ')}`)
  for (const problem of problems) console.error(problem)
  if (problems.length > 0) return false

  const total = queue.length
  let foundCount = 0
  const work = async () => {
    const copy = await ProjectCopy.create()
    try {
      for (let fault = queue.shift(); fault !== undefined; fault = queue.shift()) if (await isFound(copy, fault)) foundCount++
    } finally {
      await copy.remove()
    }
  }
  await Promise.all(Array.from({ length: Math.min(total, availableParallelism()) }, work))
  console.log(`\n${foundCount} of ${total} planted faults were found`)
  return foundCount === total
}

/**
 * Prints the failure, which shows whether the test has failed because of the fault.
 *
 * @param {ProjectCopy} copy
 * @param {Fault} fault
 */
async function isFound(copy, fault) {
  try {
    await copy.plant()
    const unrelated = await copy.findFailure(fault.foundBy)
    if (unrelated) throw new Error(`"${unrelated.title}" fails without the fault: ${unrelated.message}`)
    await copy.plant(fault)
    const failure = await copy.findFailure(fault.foundBy)
    if (failure) console.log(`found      ${fault.name}\n  ${failure.title}\n  ${failure.message}`)
    else console.log(`NOT FOUND  ${fault.name}\n  ${fault.foundBy.file} has passed`)
    return failure !== undefined
  } catch (error) {
    console.log(`NOT RUN    ${fault.name}\n`, error)
    return false
  }
}
