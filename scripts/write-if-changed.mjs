// @ts-check
// Skips the write if the content is unchanged, because a new modification time would make everything built from the file look stale.

import { existsSync, readFileSync, writeFileSync } from 'node:fs'

/**
 * @param {string} file
 * @param {string} text
 */
export function writeIfChanged(file, text) {
  if (!existsSync(file) || readFileSync(file, 'utf8') !== text) writeFileSync(file, text)
}
