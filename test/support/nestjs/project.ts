import { cp, mkdir, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { runNode } from '../../package/run.js'

const root = fileURLToPath(new URL('../../..', import.meta.url))

/** The compiler options of NestJS applications. Without them, TypeScript uses standard decorators. */
export const NEST_DECORATORS = { experimentalDecorators: true, emitDecoratorMetadata: true }

/** Links this package and its installed NestJS and type packages into a project's `node_modules`. */
export async function linkPackages(project: string): Promise<void> {
  await mkdir(join(project, 'node_modules'), { recursive: true })
  await symlink(root, join(project, 'node_modules/halocksmith'), 'junction')
  for (const name of ['@nestjs', '@types']) await symlink(join(root, 'node_modules', name), join(project, 'node_modules', name), 'junction')
}

/** Compiles a program from this repository in a user project. Writes a `tsconfig.json` if `options` are given; otherwise it must exist. */
export async function compile(project: string, program: string, options?: object): Promise<string> {
  await cp(join(root, program), join(project, 'main.ts'))
  if (options !== undefined) {
    const compilerOptions = {
      target: 'es2022',
      module: 'nodenext',
      types: ['node'],
      outDir: 'dist',
      rootDir: '.',
      strict: true,
      ...options,
    }
    await writeFile(join(project, 'tsconfig.json'), JSON.stringify({ compilerOptions, files: ['main.ts'] }))
  }
  await runNode(project, join(root, 'node_modules/typescript/bin/tsc'), '-p', project)
  return join(project, 'dist/main.js')
}
