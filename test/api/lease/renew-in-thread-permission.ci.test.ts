import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'

/** Under Node.js's permission model, `renewInThread` is refused unless threads are allowed. */

const PERMISSION = process.allowedNodeEnvironmentFlags.has('--permission') ? '--permission' : '--experimental-permission'
const PROGRAM = `try {
    require('halocksmith').createLocksmith({ url: 'unix:///nowhere/at/all.sock', renewInThread: true })
    console.log('created')
  } catch ({ code, message }) {
    console.log(code, message)
  }`

async function run(...flags: string[]): Promise<string> {
  return (await promisify(execFile)(process.execPath, [PERMISSION, '--allow-fs-read=*', ...flags, '-e', PROGRAM])).stdout
}

test('createLocksmith() throws, and names the flag that allows the thread', async () => {
  const flag = /^LOCK_OPTION .* (--[a-z-]+)/.exec(await run())?.[1]
  expect(flag).toBe('--allow-worker')
  expect(await run(flag as string)).toBe('created\n')
})
