// @ts-check
/** Unpacks packages of Debian or Ubuntu without installing them. Needs no root, and writes only inside the given directory. */
import { execFile } from 'node:child_process'
import { mkdir, readdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'

/**
 * @param {string} workDir receives the result in its subdirectory `root`
 * @param {string[]} packages
 * @param {string[]} librariesOf the packages whose libraries are unpacked too, unless the system has them
 * @param {AbortSignal} signal
 * @param {string} [settings] additional lines of apt.conf(5)
 * @throws Error a command is missing, failed or timed out; the message is one line
 */
export async function unpackPackages(workDir, packages, librariesOf, signal, settings = '') {
  const apt = (/** @type {string[]} */ ...args) => runIn(workDir, signal, 'apt-get', '-c', 'apt.conf', ...args)

  // Private package lists, cache and logs, and none of the system's hooks, which write elsewhere.
  const dirSettings = ['Dir::State::Lists', 'Dir::Cache', 'Dir::Log'].map((key) => `${key} "${workDir}/apt";\n`).join('')
  await writeFile(
    join(workDir, 'apt.conf'),
    `${settings}${dirSettings}APT::Sandbox::User "";\n#clear APT::Update;\n#clear AptCli::Hooks;\n`,
  )
  await mkdir(join(workDir, 'apt/partial'), { recursive: true })
  await apt('update')
  const plan = await apt('--simulate', '--no-install-recommends', 'install', ...librariesOf)
  await apt('download', ...packages, ...(plan.stdout.match(/(?<=^Inst )lib\S+/gm) ?? []))
  for (const file of await readdir(workDir)) {
    if (file.endsWith('.deb')) await runIn(workDir, signal, 'dpkg', '-x', file, 'root')
  }
}

/**
 * @param {string} cwd
 * @param {AbortSignal} signal
 * @param {string} file
 * @param {string[]} args
 * @throws Error with a message of one line
 */
export function runIn(cwd, signal, file, ...args) {
  return promisify(execFile)(file, args, { cwd, signal }).catch((error) => {
    const reason = signal.aborted ? 'timed out' : (/^E: .*/m.exec(error.stderr)?.[0] ?? error.message.split('\n')[0])
    throw new Error(`${file}: ${reason}`, { cause: error })
  })
}
