/** The built-in client's support for node-redis' `credentialsProvider` option, which can rotate the password on an open connection. */

import type { NodeRedisOptions } from '../node-redis/library.js'

export interface Credentials {
  readonly username?: string | undefined
  readonly password?: string | undefined
}

interface CredentialsListener {
  onNext(credentials: Credentials): void
  onError(error: Error): void
}

type CredentialsProvider =
  | { readonly type: 'async-credentials-provider'; credentials(): Promise<Credentials> }
  | {
      readonly type: 'streaming-credentials-provider'
      subscribe(listener: CredentialsListener): Promise<[Credentials, { dispose(): void }]>
      onReAuthenticationError(error: Error): void
    }

export interface ProvidedCredentials extends Credentials {
  /** Stops receiving new credentials. */
  dispose(): void
}

/** Returns undefined if there is no provider: the options then contain the credentials. Calls `reauthenticate` after each rotation. */
export function getProvidedCredentials(
  { credentialsProvider }: NodeRedisOptions,
  reauthenticate: (credentials: Credentials) => Promise<unknown>,
): Promise<ProvidedCredentials> | undefined {
  const provider = credentialsProvider as CredentialsProvider | undefined
  if (provider?.type === 'async-credentials-provider') return fetchCredentials(provider)
  return provider?.type === 'streaming-credentials-provider' ? subscribeToCredentials(provider, reauthenticate) : undefined
}

async function fetchCredentials(provider: Extract<CredentialsProvider, { credentials: unknown }>): Promise<ProvidedCredentials> {
  const { username, password } = await provider.credentials()
  return { username, password, dispose: () => {} }
}

async function subscribeToCredentials(
  provider: Extract<CredentialsProvider, { subscribe: unknown }>,
  reauthenticate: (credentials: Credentials) => Promise<unknown>,
): Promise<ProvidedCredentials> {
  const report = (name: string, summary: string, error: unknown): void => {
    const message = error instanceof Error ? error.message : String(error)
    provider.onReAuthenticationError(Object.assign(new Error(`${summary}: ${message}`), { name }))
  }
  const onRejected = (error: unknown) => report('CredentialsError', 'Re-authentication with latest credentials failed', error)
  const [{ username, password }, subscription] = await provider.subscribe({
    onNext: (credentials) => void reauthenticate(credentials).catch(onRejected),
    onError: (error) => report('UnableToObtainNewCredentialsError', 'Unable to obtain new credentials', error),
  })
  const dispose = (): void => {
    try {
      subscription.dispose()
    } catch {
      // The connection is closed anyway, and an exception here would prevent reporting that.
    }
  }
  return { username, password, dispose }
}
