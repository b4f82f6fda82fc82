import fc from 'fast-check'
import { expect, test } from 'vitest'
import { targetsFromNodes, targetsFromUrl } from '../../../../../src/store/redis/options/targets.js'
import { anyCharacter, fuzzParams, isAccepted, SECRET } from '../../../../support/util/fuzz.js'

/** Hand-assembled URLs with passwords are parsed as intended, or rejected without revealing the password. */

const word = fc.stringMatching(/^[a-z][a-z0-9-]{0,9}$/).filter((value) => !/^(nan|null|undefined)$/.test(value))
const port = fc.integer({ min: 1, max: 65_535 })
/** URL delimiters and similar characters are more frequent here than in real passwords. */
const password = fc.string({
  unit: fc.oneof({ weight: 3, arbitrary: fc.constantFrom(...'@:/?#%&=,+ %4a20[]') }, { weight: 2, arbitrary: anyCharacter }),
  minLength: 1,
  maxLength: 12,
})
const credentials = fc.record({ username: fc.option(word, { nil: '' }), password })
const endpoint = fc.record({ host: word, port, database: fc.integer({ min: 0, max: 15 }) })
const scheme = fc.constantFrom('redis', 'rediss', 'valkey', 'REDISS')

test('parses a URL with a percent-encoded password into its original parts', () => {
  const property = fc.property(
    scheme,
    credentials,
    endpoint,
    (protocol, { username, password: secret }, { host, port: number, database }) => {
      const [target] = targetsFromUrl(`${protocol}://${username}:${encodeURIComponent(secret)}@${host}:${number}/${database}`)
      const tls = /ss$/i.test(protocol) && { tls: true }
      const user = username !== '' && { username }
      expect(target!.options).toEqual({ ...user, password: secret, database, socket: { ...tls, host, port: number } })
    },
  )
  fc.assert(property, fuzzParams(500))
})

test('never resolves a URL with an unencoded password to another server', () => {
  let acceptedCount = 0
  const property = fc.asyncProperty(
    scheme,
    credentials,
    endpoint,
    async (protocol, { username, password: rawPassword }, { host, port: number, database }) => {
      // URL parsing strips tabs and line breaks.
      const secret = rawPassword.replace(/[\t\r\n]/g, '')
      const parse = () => {
        const targets = targetsFromUrl(`${protocol}://${username}:${secret}@${host}:${number}/${database}`)
        expect(targets.map(({ label }) => label)).toEqual([`${host}:${number}`])
        const { password: parsedPassword = '', database: parsedDatabase } = targets[0]!.options
        expect(parsedDatabase).toBe(database)
        // A sequence that happens to be a valid percent escape is decoded.
        if (parsedPassword !== secret) expect(parsedPassword).toBe(decodeURIComponent(secret))
      }
      if (await isAccepted(parse)) acceptedCount += 1
    },
  )
  return fc.assert(property, fuzzParams(1_000)).then(() => expect(acceptedCount).toBeGreaterThan(300))
})

test('never reveals a password in an error, whatever surrounds it', async () => {
  const piece = fc.oneof(
    fc.constantFrom(...'@:/?#%&=,[]" \'', '://', 'redis://', 'unix:///', '?password=', 'db=1', '6379', 'undefined'),
    word,
  )
  const pieces = fc.array(piece, { maxLength: 6 }).map((parts) => parts.join(''))
  const property = fc.asyncProperty(pieces, pieces, async (before, after) => {
    const url = `${before}${SECRET}${after}`
    for (const parse of [
      () => targetsFromUrl(url),
      () => targetsFromNodes([url], 'nodes'),
      () => targetsFromNodes([{ host: url }], 'nodes'),
    ]) {
      await isAccepted(parse)
    }
  })
  await fc.assert(property, fuzzParams(2_000))
})
