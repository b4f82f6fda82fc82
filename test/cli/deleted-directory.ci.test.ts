import { expect, test } from 'vitest'
import { createTempDir, useLockDir } from '../support/file/temp-dir.js'
import { useCli } from '../support/processes/cli.js'

/** The CLI in a working directory that has been deleted, for example by a deploy. */

const { shell } = useCli({ url: `file:${useLockDir()}` })
const runInDeletedDir = (line: string) => shell(`cd '${createTempDir('deleted')}' && rmdir "$PWD" && ${line}`).exited

test('run starts the command in that directory, and exits with its code', async () => {
  const command = `"${process.execPath}" -e 'try { process.cwd() } catch ({ code }) { console.log(code) }; process.exitCode = 7'`
  expect(await runInDeletedDir(`halocksmith run x -- ${command}`)).toMatchObject({ code: 7, out: 'ENOENT\n', err: '' })
})

test('hold holds the lock, and show finds it', async () => {
  const { code, out, err } = await runInDeletedDir('halocksmith hold y && halocksmith show --json y; exit')
  expect({ code, err, held: JSON.parse(out).held }).toMatchObject({ code: 0, err: '', held: [{ name: 'y' }] })
})

test('a relative URL is rejected with the reason', async () => {
  expect(await runInDeletedDir('halocksmith run --url file:.locks x -- true')).toMatchObject({
    code: 64,
    err: expect.stringMatching(/^halocksmith: --url is a relative path, but the working directory has been deleted/),
  })
})
