// @ts-check
/** A Stryker checker plugin that filters out the mutants that are not in the sample. */

import { readFileSync } from 'node:fs'
import { declareFactoryPlugin, PluginKind } from '@stryker-mutator/api/plugin'
import { isSampled } from '../mutant.mjs'
import { fromStrykerMutant } from './translate.mjs'

/** @typedef {import('./translate.mjs').StrykerMutant} StrykerMutant */

/** @param {{ selection: import('../mutant.mjs').Selection }} options Stryker's options, extended with `selection` */
function createChecker({ selection }) {
  /** @type {Map<string, string>} */
  const sources = new Map()
  return {
    async init() {},
    /** @param {StrykerMutant[]} mutants */
    async group(mutants) {
      return [mutants.map(({ id }) => id)]
    },
    /** @param {StrykerMutant[]} mutants */
    async check(mutants) {
      return Object.fromEntries(
        mutants.map((mutant) => {
          const source = sources.get(mutant.fileName) ?? readFileSync(mutant.fileName, 'utf8')
          sources.set(mutant.fileName, source)
          const chosen = isSampled(fromStrykerMutant(mutant, source), selection)
          return [mutant.id, chosen ? { status: 'passed' } : { status: 'compileError', reason: 'not chosen' }]
        }),
      )
    },
  }
}
createChecker.inject = /** @type {const} */ (['options'])

export const strykerPlugins = [declareFactoryPlugin(PluginKind.Checker, 'chosen', createChecker)]
