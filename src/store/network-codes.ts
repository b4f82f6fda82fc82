/** The codes of Node.js for failed connections. A trailing `*` matches any suffix. */

export const NETWORK_CODES = [
  ...['ECONNREFUSED', 'ECONNRESET', 'ECONNABORTED', 'EPIPE', 'ETIMEDOUT', 'EHOSTUNREACH', 'ENETUNREACH', 'ENOTFOUND', 'EAI_AGAIN'],
  ...['UND_ERR_CONNECT_TIMEOUT', 'UND_ERR_SOCKET'],
]

/** A TLS connection that was cut or corrupted, or a TLS proxy that is restarting. These take precedence over {@link TLS_CODES}. */
export const TRANSIENT_TLS_CODES = [
  'ERR_SSL_UNEXPECTED_EOF*',
  'ERR_SSL_DECRYPTION_FAILED*',
  'ERR_SSL_SSLV3_ALERT_BAD_RECORD_MAC',
  'ERR_SSL_TLSV1_ALERT_INTERNAL_ERROR',
]

/** The code that `tls-settings.ts` assigns. */
export const UNLOADABLE_TLS_SETTINGS = 'UNLOADABLE_TLS_SETTINGS'

/** Node.js cannot use the client's own certificates, keys or options, so no server is involved. */
export const UNUSABLE_TLS_CODES = [
  ...[
    'ERR_OSSL_*',
    'ERR_SSL_NO_CIPHER_MATCH',
    'ERR_SSL_EE_KEY_TOO_SMALL',
    'ERR_TLS_INVALID_CONTEXT',
    'ERR_TLS_INVALID_PROTOCOL_*',
    'ERR_TLS_PROTOCOL_VERSION_CONFLICT',
  ],
  ...['ERR_CRYPTO_*', 'ERR_INVALID_ARG_*', UNLOADABLE_TLS_SETTINGS],
]

export const UNUSABLE_TLS_SETTINGS = {
  codes: UNUSABLE_TLS_CODES,
  isPermanent: true,
  text: "the client's settings are unusable. Check that the TLS key matches its certificate and passphrase, and that options contain the files' contents",
}

export const TLS_CODES = [
  ...['ERR_TLS_*', 'ERR_SSL_*', 'EPROTO', 'CERT_*', 'CRL_*', 'ERROR_IN_CERT_*', 'ERROR_IN_CRL_*', 'UNABLE_TO_*'],
  ...['DEPTH_ZERO_SELF_SIGNED_CERT', 'SELF_SIGNED_CERT_IN_CHAIN', 'INVALID_CA', 'INVALID_PURPOSE', 'PATH_LENGTH_EXCEEDED'],
  'HOSTNAME_MISMATCH',
]

export function matchesCode(patterns: readonly string[], code: string): boolean {
  return patterns.some((pattern) => (pattern.endsWith('*') ? code.startsWith(pattern.slice(0, -1)) : code === pattern))
}
