// Compiles JavaScript files of the manual as strict TypeScript, with the types that their pages name.

import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect } from 'vitest'
import { getGuideBlock, getGuideExample } from '../support/guides.js'
import { read } from '../tidy/project-files.js'

const modules = fileURLToPath(new URL('../../node_modules', import.meta.url))

const COMPILER_OPTIONS = {
  strict: true,
  noEmit: true,
  module: 'nodenext',
  target: 'es2022',
  lib: ['es2023', 'esnext.disposable'],
  types: ['node'],
  typeRoots: [join(modules, '@types')],
  skipLibCheck: true,
}

/** Writes the files to `dir`, which provides their packages, and resolves to the compiler's diagnostics. */
export async function findTypeErrors(dir: string, files: Record<string, string>): Promise<string[]> {
  for (const [name, code] of Object.entries(files)) writeFileSync(join(dir, name), code)
  writeFileSync(join(dir, 'tsconfig.json'), JSON.stringify({ compilerOptions: COMPILER_OPTIONS, files: Object.keys(files) }))
  const args = [join(modules, 'typescript/bin/tsc'), '--pretty', 'false']
  const output = await new Promise<string>((resolve) => {
    execFile(process.execPath, args, { cwd: dir }, (error, stdout) => resolve(stdout || (error?.message ?? '')))
  })
  return output.split(/\n(?! )/).filter((diagnostic) => diagnostic !== '')
}

/** Replaces each piece of code with its typed form, which `docs/<page>.md` must show. */
export function addTypes(code: string, page: string, typedForms: Record<string, string>): string {
  return Object.entries(typedForms).reduce((result, [untyped, typed]) => {
    expect(read(`docs/${page}.md`)).toContain(`\`${typed}\``)
    return result.replaceAll(untyped, typed)
  }, code)
}

export const getTypedSteps = (): string =>
  getGuideBlock('workflows', 'TypeScript', 'ts') +
  addTypes(getGuideExample('workflows', 'A checkout'), 'workflows', { 'const createSteps': 'const createSteps: CreateSteps' })

export const getTypedLimiter = (): string =>
  addTypes(getGuideExample('rate-limit-sdks', 'A limited fetch'), 'rate-limit-sdks', {
    'const limitedFetch': 'const limitedFetch: typeof fetch',
  })

/** Returns a file of docs/workflow-engines.md, with the types of both engines and the given ones. */
export function getTypedEngineFile(engine: string, index: number, typedForms: Record<string, string> = {}): string {
  const code = addTypes(getGuideBlock('workflow-engines', engine, 'js', index), 'workflow-engines', {
    'const charge': 'const charge: Charge',
    'const save': 'const save: Save',
    'process.env.DATABASE_URL': 'process.env.DATABASE_URL!',
    ...typedForms,
  })
  return `${code}import type { Charge, Run, Save } from './steps.mjs'\n`
}
