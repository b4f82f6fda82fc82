// @ts-check
/** Makes the transcripts of `docs/cli.md` anew: types what stands there behind `$`, in a real terminal, with a folder of its own. */

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Terminal } from './terminal.mjs'

const page = fileURLToPath(new URL('../docs/cli.md', import.meta.url))
const folder = mkdtempSync(join(tmpdir(), 'halocksmith-cli-doc-'))
/** @type {Terminal[]} */
const terminals = []
let claims = 0

/** Somebody else who has locks, and somebody who waits. @param {string[]} lines */
async function others(...lines) {
  const terminal = open()
  for (const line of lines) terminal.type(`${line} &`, 'Enter')
  claims += lines.length
  terminal.type(`until [ "$(halocksmith ls --json | grep -c clientId)" = ${claims} ]; do sleep 0.1; done; echo there are all`, 'Enter')
  await terminal.shows(/^there are all/m)
}

/** What a transcript shows, by the command that it begins with. @type {Record<string, () => Promise<string>>} */
const TRANSCRIPTS = {
  async run() {
    await others('halocksmith run backup -- sleep 60')
    const terminal = open()
    const lines = [
      'halocksmith run --no-wait backup -- ./backup.sh',
      'halocksmith ls',
      `halocksmith run report -- sh -c 'echo "token $HALOCKSMITH_TOKEN"'`,
    ]
    for (const line of lines) {
      terminal.type(line, 'Enter')
      // The next prompt is the last line.
      const begin = line.slice(0, line.indexOf(' --')).replaceAll('$', '\\$')
      await terminal.shows(new RegExp(`\\$ ${begin}[\\s\\S]*\\n\\$$`))
    }
    return terminal.text.replace(/\n\$$/, '')
  },
  async top() {
    await others(
      'halocksmith run migration -- sleep 60',
      'halocksmith run --slots 2 encode -- sleep 60',
      'halocksmith run --slots 2 encode -- sleep 60',
      'sleep 2; halocksmith run migration -- sleep 60',
      'sleep 2; halocksmith run migration -- sleep 60',
    )
    const terminal = open(9)
    terminal.type('halocksmith top', 'Enter')
    return `$ halocksmith top\n${await terminal.shows(/quit/)}`
  },
}

function open(rows = 24) {
  const terminal = new Terminal({ HALOCKSMITH_URL: `file:${folder}` }, 80, rows)
  terminals.push(terminal)
  return terminal
}

try {
  let text = readFileSync(page, 'utf8')
  for (const [name, make] of Object.entries(TRANSCRIPTS)) {
    const block = new RegExp(`^\`\`\`console ${name}\\n[\\s\\S]*?^\`\`\``, 'm')
    if (!block.test(text)) throw new Error(`docs/cli.md has no place for the transcript of ${name}`)
    const made = `\`\`\`console ${name}\n${await make()}\n\`\`\``
    text = text.replace(block, () => made)
  }
  writeFileSync(page, text)
} finally {
  for (const terminal of terminals) terminal.close()
  rmSync(folder, { recursive: true, force: true })
}
