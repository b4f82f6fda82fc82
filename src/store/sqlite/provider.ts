/** The SQLite store, which a `file:` URL selects. */

import { statSync } from 'node:fs'
import { join, sep } from 'node:path'
import { LockOptionError } from '../../errors.js'
import { lazy } from '../../util/lazy.js'
import { IS_WORKERD } from '../../util/runtime.js'
import type { Warnings } from '../../warnings.js'
import type { StoreProvider } from '../provider.js'
import { DATABASE_FILE } from './directory/file-names.js'
import { parseFileUrl } from './url.js'

const store = lazy((): typeof import('./open.js') => require('./open.js'))

const USE_URL = "url: 'file:…' for the SQLite store"
const NO_FILE_SYSTEM = 'selects the SQLite store, but Cloudflare Workers have no shared file system. Use Redis or PostgreSQL'

export const sqliteProvider: StoreProvider<
  object,
  { readonly dir: string; readonly prefix: string; readonly warnings: Warnings },
  'SQLite'
> = {
  name: 'SQLite',
  options: [],
  replacements: { dir: USE_URL, directory: USE_URL },
  schemes: ['file:'],
  urlPattern: /^file:/i,
  resolve({ url, allowUnusualNames }, prefix, warnings) {
    if (IS_WORKERD) throw new LockOptionError('url', url, NO_FILE_SYSTEM)
    return { dir: parseFileUrl(url, allowUnusualNames), prefix, warnings }
  },
  open: ({ dir, prefix, warnings }) => store().openSqliteStore(dir, prefix, warnings),
  describe: ({ dir, prefix }) => ({ directory: dir, prefix }),
  describeMissing({ dir }) {
    if (!isMissing(join(dir, DATABASE_FILE))) return undefined
    return isMissing(dir) ? `there is no lock directory at ${dir}` : `there is no lock database in the directory ${dir}`
  },
  // Not a standard URL, which cannot express a `\\?\` path. The separator keeps trailing spaces from being trimmed.
  getTransferUrl: ({ dir }) => `file:${dir}${sep}`,
}

/** Other errors, such as a missing permission, are left to the store, which explains them. */
function isMissing(path: string): boolean {
  try {
    statSync(path)
    return false
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ENOENT'
  }
}
