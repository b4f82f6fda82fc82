/** Runs Cloudflare Workers in workerd. They listen on 127.0.0.1, and cannot connect to any other address. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFile, mkdtemp, writeFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterAll, beforeAll, inject } from 'vitest'
import { installPinned } from '../support/install.js'
import { tlsFile } from '../support/servers/tls.js'
import { run } from './run.js'

/** The oldest compatibility date that docs/cloudflare-workers.md allows, and the newest that the pinned workerd knows. */
export const DATES = ['2026-04-01', '2026-12-11'] as const

const RESPONSE_TIMEOUT_MS = 60_000
const BUNDLE_FLAGS = [
  ...['--bundle', '--format=esm', '--platform=node', '--target=es2022', '--conditions=workerd,worker', '--external:cloudflare:*'],
  // `pg` requires the modules of Node.js.
  '--banner:js=const require = (name) => process.getBuiltinModule(name);',
]

interface WorkerOptions {
  /** The main module. It can import the programs in `app/` from its parent directory. */
  readonly source: string
  readonly env: Readonly<Record<string, string>>
  /** The name of an exported Durable Object class, which is bound as `env.OBJECTS`. */
  readonly objectClass?: string
  readonly date?: string
}

interface TestWorker {
  /** Resolves to the body of the response. @throws Error with the output of workerd if the request failed */
  get(path: string): Promise<string>
  /** What workerd has printed, which includes uncaught errors. */
  output: string
}

/** Runs a Worker for the tests of the enclosing suite. */
export function useWorker(getOptions: () => WorkerOptions): TestWorker {
  let port: number
  let stop: (() => Promise<unknown>) | undefined
  const worker: TestWorker = {
    output: '',
    async get(path) {
      const response = await fetch(`http://127.0.0.1:${port}${path}`, { signal: AbortSignal.timeout(RESPONSE_TIMEOUT_MS) })
      const body = await response.text()
      if (!response.ok) throw new Error(`${path} failed: ${body}\n${worker.output}`)
      return body
    },
  }
  beforeAll(async () => {
    const [program, cwd] = await Promise.all([installWorkerd(), buildWorker(getOptions())])
    const child = spawn(program, ['serve', 'config.capnp', '--verbose', '--control-fd=3'], {
      cwd,
      env: { PWD: cwd },
      stdio: ['ignore', 'pipe', 'pipe', 'pipe'],
    })
    const closed = once(child, 'close')
    stop = () => {
      child.kill('SIGKILL')
      return closed
    }
    for (const stream of [child.stdout, child.stderr]) {
      stream!.on('data', (data) => {
        worker.output += data
      })
    }
    const failed = closed.then(() => Promise.reject(new Error(`workerd has exited:\n${worker.output}`)))
    const [message] = await Promise.race([once(child.stdio[3]!, 'data'), failed])
    port = JSON.parse(String(message).split('\n')[0]!).port
  })
  afterAll(() => stop?.())
  return worker
}

async function installWorkerd(): Promise<string> {
  const modules = await installPinned(fileURLToPath(new URL('workerd', import.meta.url)))
  return createRequire(import.meta.url)(join(modules, 'workerd')).default
}

/** Returns a directory with the bundle and the configuration. */
async function buildWorker({ source, env, objectClass, date = DATES[0] }: WorkerOptions): Promise<string> {
  const app = inject('appWithTools')
  const dir = await mkdtemp(join(app, 'worker-'))
  await writeFile(join(dir, 'main.mjs'), source)
  await run(dir, join(app, '../node_modules/.bin/esbuild'), 'main.mjs', ...BUNDLE_FLAGS, '--outfile=worker.js')
  await copyFile(tlsFile('authority.pem'), join(dir, 'authority.pem'))
  const bindings = Object.entries(env).map(([name, text]) => `(name = "${name}", text = "${text}")`)
  if (objectClass !== undefined) bindings.push(`(name = "OBJECTS", durableObjectNamespace = "${objectClass}")`)
  const config = `using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (
  services = [
    (name = "main", worker = (
      modules = [(name = "worker.js", esModule = embed "worker.js")],
      compatibilityDate = "${date}",
      compatibilityFlags = ["nodejs_compat"],
      bindings = [${bindings.join(', ')}],
      durableObjectNamespaces = [${objectClass === undefined ? '' : `(className = "${objectClass}", uniqueKey = "test")`}],
      durableObjectStorage = (inMemory = void),
    )),
    (name = "internet", network = (allow = ["127.0.0.1/32"], tlsOptions = (trustedCertificates = [embed "authority.pem"]))),
  ],
  sockets = [(name = "http", address = "127.0.0.1:0", http = (), service = "main")],
);`
  await writeFile(join(dir, 'config.capnp'), config)
  return dir
}

/** Runs `app/cloudflare.mjs` on one of its stores. `call` resolves to the result of an action. */
export function useActionWorker(store: string, server: { readonly url: string }, date: string = DATES[0]) {
  const source = "export { default, Locks } from '../cloudflare.mjs'"
  const worker = useWorker(() => ({ source, env: { STORE: store, URL: server.url }, objectClass: 'Locks', date }))
  return { worker, call: async (path: string) => JSON.parse(await worker.get(path)) }
}
