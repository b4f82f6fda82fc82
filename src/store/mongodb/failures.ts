/** Translates the errors of MongoDB and its driver by their codes and classes: decides whether to retry, and says how to fix the cause. */

import { matchesCode, TLS_CODES, TRANSIENT_TLS_CODES } from '../network-codes.js'
import { StoreFailure, type StoreFailureKind } from '../store.js'

export const DUPLICATE_KEY = 11_000
export const TIME_LIMIT_EXCEEDED = 50
export const WRITE_CONFLICT = 112

interface ErrorClass {
  /** Codes of the server or of Node.js, or names of the driver's error classes. */
  readonly codes: readonly (string | number)[]
  readonly kind: StoreFailureKind
  readonly text?: string
}

/** The first match applies. */
const ERROR_CLASSES: readonly ErrorClass[] = [
  // Network errors and timeouts within the deployment, a shutdown, an interruption, and transient errors of transactions.
  {
    codes: [6, 7, 24, 89, 91, 133, 134, 246, 251, 262, 9_001, 11_600, 11_601, TIME_LIMIT_EXCEEDED, WRITE_CONFLICT, ...TRANSIENT_TLS_CODES],
    kind: 'unreachable',
  },
  { codes: [189, 10_107, 11_602, 13_435, 13_436], kind: 'unreachable', text: 'the server is not the primary. Connect to the replica set' },
  {
    codes: [64, 'MongoWriteConcernError'],
    kind: 'unreachable',
    text: 'no majority confirmed the write. Check the members of the replica set',
  },
  {
    codes: [18, 'MongoMissingCredentialsError'],
    kind: 'refused',
    text: 'authentication failed. Check the user name, the password and authSource',
  },
  {
    codes: [13],
    kind: 'refused',
    text: 'the user lacks the required privileges. Log in as a user with the readWrite role on the database',
  },
  { codes: TLS_CODES, kind: 'refused', text: 'the TLS handshake failed. Check tlsCAFile and the certificates' },
  { codes: ['MongoServerSelectionError', 'MongoNetworkError'], kind: 'unreachable' },
  {
    codes: [
      'MongoParseError',
      'MongoAPIError',
      'MongoInvalidArgumentError',
      'MongoMissingDependencyError',
      'MongoCompatibilityError',
      'URIError',
      'ERR_INVALID_URL',
      'ENOENT',
      'EACCES',
    ],
    kind: 'refused',
    text: 'the driver rejected its settings. Check the URL',
  },
]

interface DriverError {
  readonly name?: string
  readonly message?: string
  readonly errmsg?: string
  readonly code?: string | number
  readonly cause?: DriverError
}

export function translateMongodbError(error: unknown, label: string): StoreFailure {
  if (error instanceof StoreFailure) return error
  const top: DriverError = Object(error)
  const chain = [top, top.cause, top.cause?.cause, top.cause?.cause?.cause]
  const found = chain.flatMap((link) => [`${link?.code}`, `${link?.name}`])
  const replyCode = typeof top.code === 'number' ? `${top.code}` : ''
  const fallback: ErrorClass = { codes: [], kind: replyCode === '' ? 'unreachable' : 'refused' }
  const { kind, text } = ERROR_CLASSES.find(({ codes }) => found.some((code) => matchesCode(codes.map(String), code))) ?? fallback
  // The server quotes a command that it denies, with the ids of the lock's holders. The driver may quote the URL.
  const message = replyCode === '13' ? 'Unauthorized' : `${top.message ?? top.errmsg}`.replace(/:\/\/\S*@/g, '://')
  const cause = Object.assign(new Error(message), { code: top.code })
  return new StoreFailure(kind, `${label}: ${text === undefined ? message : `${text} (${message})`}`, cause, replyCode)
}
