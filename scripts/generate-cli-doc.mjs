// @ts-check
/** Regenerates the transcripts in `docs/cli.md` by running their commands in a real terminal, with a temporary lock directory. */

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Terminal } from './terminal.mjs'

const page = fileURLToPath(new URL('../docs/cli.md', import.meta.url))
const dir = mkdtempSync(join(tmpdir(), 'halocksmith-cli-doc-'))
/** @type {Terminal[]} */
const terminals = []
let claimCount = 0

/** Starts background holders and waiters, and waits until all are listed. @param {string[]} lines */
async function startBackgroundClaims(...lines) {
  const terminal = openTerminal()
  for (const line of lines) terminal.type(`${line} &`, 'Enter')
  claimCount += lines.length
  terminal.type(`until [ "$(halocksmith ls --json | grep -c clientId)" = ${claimCount} ]; do sleep 0.1; done; echo all listed`, 'Enter')
  await terminal.shows(/^all listed/m)
}

/** Records each transcript, keyed by its first command. @type {Record<string, () => Promise<string>>} */
const TRANSCRIPTS = {
  async run() {
    await startBackgroundClaims('halocksmith run backup -- sleep 60')
    const terminal = openTerminal()
    const lines = [
      'halocksmith run --no-wait backup -- ./backup.sh',
      'halocksmith ls',
      `halocksmith run report -- sh -c 'echo "token $HALOCKSMITH_TOKEN"'`,
    ]
    for (const line of lines) {
      terminal.type(line, 'Enter')
      // Wait until the last line is a new prompt.
      const prefix = line.slice(0, line.indexOf(' --')).replaceAll('$', '\\$')
      await terminal.shows(new RegExp(`\\$ ${prefix}[\\s\\S]*\\n\\$$`))
    }
    return terminal.text.replace(/\n\$$/, '')
  },
}

function openTerminal() {
  const terminal = new Terminal({ HALOCKSMITH_URL: `file:${dir}` }, 80, 24)
  terminals.push(terminal)
  return terminal
}

try {
  let text = readFileSync(page, 'utf8')
  for (const [name, record] of Object.entries(TRANSCRIPTS)) {
    const block = new RegExp(`^\`\`\`console ${name}\\n[\\s\\S]*?^\`\`\``, 'm')
    if (!block.test(text)) throw new Error(`docs/cli.md has no transcript block for ${name}`)
    const transcript = `\`\`\`console ${name}\n${await record()}\n\`\`\``
    text = text.replace(block, () => transcript)
  }
  writeFileSync(page, text)
} finally {
  for (const terminal of terminals) terminal.close()
  rmSync(dir, { recursive: true, force: true })
}
