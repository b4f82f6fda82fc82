import { Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { expect, onTestFinished, test } from 'vitest'
import type { Locksmith } from '../../src/index.js'
import { getLocksmithToken, HalocksmithModule, Locked } from '../../src/nestjs/index.js'
import { TestStore } from '../../src/testing/index.js'

const toRefusal = (text: string) => expect.objectContaining({ code: 'LOCK_OPTION', message: expect.stringContaining(text) })

async function* pages() {}

test('@Locked refuses a generator method, and a signal as the options, when it decorates', () => {
  const locked = Locked('k') as any
  expect(() => locked({}, 'pages', { value: pages })).toThrow(toRefusal('must not be a generator'))
  expect(() => locked(pages, { kind: 'method' })).toThrow(toRefusal('must not be a generator'))
  expect(() => Locked('k', new AbortController().signal as object)).toThrow(toRefusal('Pass { signal }'))
})

test('the injected locksmith refuses a generator', async () => {
  @Module({ imports: [HalocksmithModule.forRoot({ store: new TestStore() })] })
  class AppModule {}
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false })
  onTestFinished(() => app.close())

  const locksmith = app.get<Locksmith>(getLocksmithToken())
  await expect(locksmith.using('k', pages)).rejects.toEqual(toRefusal('must not be a generator'))
  await expect(locksmith.using('k', () => pages())).rejects.toEqual(toRefusal('must not return a generator'))
})
