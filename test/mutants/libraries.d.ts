/** Minimal declarations for packages that are only installed for mutation testing. */

declare module 'luaparse' {
  const luaparse: { parse(source: string, options: object): { type: string; range: [number, number] } }
  export default luaparse
}

declare module '@stryker-mutator/core' {
  type StrykerMutant = import('./typescript/translate.mjs').StrykerMutant

  export class Stryker {
    constructor(options: object)
    runMutationTest(): Promise<(StrykerMutant & { status: string; killedBy?: string[]; coveredBy?: string[]; testsCompleted?: number })[]>
  }
}

declare module '@stryker-mutator/instrumenter' {
  export class Instrumenter {
    constructor(logger: object)
    instrument(files: object[], options: object): Promise<{ mutants: import('./typescript/translate.mjs').StrykerMutant[] }>
  }
}

declare module '@stryker-mutator/api/plugin' {
  export const PluginKind: { Checker: 'Checker' }
  export function declareFactoryPlugin(kind: 'Checker', name: string, factory: { inject: readonly string[] }): unknown
}
