// Runs the examples of docs/nestjs.md that are not programs of their own, each inside a small application.

import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { compileExamples } from '../support/doc-examples.js'
import { getGuideBlock, replaceInExample } from '../support/guides.js'
import { usePrograms } from '../support/processes/programs.js'
import { useRedis } from '../support/servers/redis.js'

const root = fileURLToPath(new URL('../..', import.meta.url))
const redis = useRedis()
const startProgram = usePrograms()

/** Compiles the example under a heading together with an application, runs both, and returns the lines that they printed. */
async function run(heading: string, replacements: Record<string, string>, application: string): Promise<string[]> {
  const where = `the example under "${heading}" in docs/nestjs.md`
  const code = `import * as nest from '@nestjs/common'
    import * as core from '@nestjs/core'
    import * as locks from 'halocksmith/nestjs'
    ${replaceInExample(getGuideBlock('nestjs', heading, 'ts'), replacements, where)}
    ${application}`
  const [compiled] = compileExamples([{ where, info: 'ts', code }]).values()
  expect(compiled?.errors).toEqual([])
  const args = ['--input-type=module', '-e', `${compiled?.javascript}`]
  const program = startProgram(process.execPath, args, { cwd: root, env: { REDIS_URL: redis.url } })
  expect(await program.exited).toEqual({ code: 0, stderr: '' })
  return program.lines
}

test('the filter responds with 409 while the lock is busy', async () => {
  const application = `
    @nest.Controller()
    class Reports {
      @nest.Get()
      @locks.Locked('report', { waitMs: 0 })
      async get() {}
    }
    @nest.Module({
      imports: [locks.HalocksmithModule.forRoot({ url: process.env.REDIS_URL })],
      controllers: [Reports],
      providers: [{ provide: core.APP_FILTER, useClass: BusyFilter }],
    })
    class AppModule {}
    const app = await core.NestFactory.create(AppModule, { logger: false })
    await app.listen(0, '127.0.0.1')
    const printStatus = async () => console.log(String((await fetch(await app.getUrl())).status))
    await app.get(locks.getLocksmithToken()).using('report', printStatus)
    await printStatus()
    await app.close()`
  expect(await run('HTTP status for a busy lock', {}, application)).toEqual(['409', '200'])
})

test('the poller leads until the application closes', async () => {
  const poll = `const polling = new EventTarget()
    async function poll(signal: AbortSignal) {
      console.log('started')
      polling.dispatchEvent(new Event('start'))
      await new Promise((resolve) => signal.addEventListener('abort', resolve))
      console.log('stopped')
    }`
  const application = `
    @nest.Module({ imports: [locks.HalocksmithModule.forRoot({ url: process.env.REDIS_URL })], providers: [Poller] })
    class AppModule {}
    const started = new Promise((resolve) => polling.addEventListener('start', resolve))
    const app = await core.NestFactory.createApplicationContext(AppModule, { logger: ['error'] })
    await started
    await app.close()`
  const replacements = { 'declare function poll(signal: AbortSignal): Promise<void>': poll }
  expect(await run('Injection', replacements, application)).toEqual(['started', 'stopped'])
})

test('forRootAsync() takes the URL from the configuration', async () => {
  // @nestjs/config is not a development dependency. These classes have the members that the example uses.
  const config = `
    class ConfigService {
      getOrThrow<T>(key: string) { return process.env[key] as T }
    }
    @nest.Module({ providers: [ConfigService], exports: [ConfigService] })
    class ConfigModule {}`
  const application = `
    import { createLocksmith } from 'halocksmith'
    const other = createLocksmith({ url: process.env.REDIS_URL })
    const app = await core.NestFactory.createApplicationContext(LocksModule, { logger: ['error'] })
    await app.get(locks.getLocksmithToken()).using('report', async () => console.log((await other.query()).held[0].name))
    await Promise.all([app.close(), other.close()])`
  const replacements = { "import { ConfigModule, ConfigService } from '@nestjs/config'": config }
  expect(await run('Module options', replacements, application)).toEqual(['report'])
})
