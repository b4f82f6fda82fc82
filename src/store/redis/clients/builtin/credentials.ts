/** Logins from node-redis' option `credentialsProvider`, which may renew the password while the connection is open. */

import type { NodeRedisOptions } from '../node-redis/transport.js'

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
  /** Ends the renewal of the login. */
  dispose(): void
}

/**
 * Asks the provider for the login. Undefined: there is no provider, and the options have the login.
 *
 * @param renew logs in again, on the open connection
 */
export function getProvidedCredentials(
  { credentialsProvider }: NodeRedisOptions,
  renew: (credentials: Credentials) => Promise<unknown>,
): Promise<ProvidedCredentials> | undefined {
  const provider = credentialsProvider as CredentialsProvider | undefined
  if (provider?.type === 'async-credentials-provider') return ask(provider)
  return provider?.type === 'streaming-credentials-provider' ? follow(provider, renew) : undefined
}

async function ask(provider: Extract<CredentialsProvider, { credentials: unknown }>): Promise<ProvidedCredentials> {
  const { username, password } = await provider.credentials()
  return { username, password, dispose: () => {} }
}

async function follow(
  provider: Extract<CredentialsProvider, { subscribe: unknown }>,
  renew: (credentials: Credentials) => Promise<unknown>,
): Promise<ProvidedCredentials> {
  const tell = (name: string, what: string, error: unknown): void => {
    const message = error instanceof Error ? error.message : String(error)
    provider.onReAuthenticationError(Object.assign(new Error(`${what}: ${message}`), { name }))
  }
  const refused = (error: unknown) => tell('CredentialsError', 'Re-authentication with latest credentials failed', error)
  const [{ username, password }, subscription] = await provider.subscribe({
    onNext: (credentials) => void renew(credentials).catch(refused),
    onError: (error) => tell('UnableToObtainNewCredentialsError', 'Unable to obtain new credentials', error),
  })
  const dispose = (): void => {
    try {
      subscription.dispose()
    } catch {
      // The connection has ended anyway, and that must still be reported.
    }
  }
  return { username, password, dispose }
}
