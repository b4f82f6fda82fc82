// @ts-check
/** Repeatedly reads all files in a directory, like a backup or search tool. */
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { args, send } from '../processes/workers/channel.mjs'

const { dir } = args
for (let round = 0; ; round++) {
  const entries = await readdir(dir, { withFileTypes: true })
  // A file may have been deleted since it was listed.
  await Promise.all(entries.map((entry) => entry.isFile() && readFile(join(dir, entry.name)).catch(() => {})))
  if (round === 0) send({ type: 'reads' })
}
