/** The parts of mysql2's callback API that the store uses. */

export interface ConnectionConfig {
  readonly host?: string
  readonly port?: number
  readonly socketPath?: string
  readonly database?: string
  readonly connectTimeout?: number | undefined
  readonly ssl?: object | string | false
}

export interface PoolConnection {
  readonly config: object
  readonly threadId?: number
  readonly stream: { readonly bytesRead?: number; unref?(): void; destroy?(): void }
  query(sql: string, callback: (error: unknown, result: unknown) => void): unknown
  on(event: 'error', listener: (error: unknown) => void): unknown
  destroy(): void
  /** Private. */
  readonly startTLS?: unknown
}

export interface Pool {
  readonly config: { readonly connectionConfig: ConnectionConfig }
  /** Private. It is the only way to reach a connection before its login has finished. */
  readonly _allConnections?: { get?(index: number): PoolConnection | undefined }
  end(callback: () => void): void
  getConnection(callback: (error: unknown, connection: PoolConnection) => void): void
  emit(event: 'connection', connection: PoolConnection): unknown
}

/** Detects mysql2 2 by its code, because a pool does not tell the version of its driver. Minifiers keep both names. */
export function ignoresVerifyIdentity(connection: PoolConnection | undefined): boolean {
  const source = `${connection?.startTLS}`
  return source.includes('TLSSocket') && !source.includes('verifyIdentity')
}

/** Returns the value if it is a pool of mysql2, or the pool that it wraps if it is one of `mysql2/promise`. */
export function getCorePool(value: unknown): Pool | undefined {
  const wrapper = value as Partial<Pool> & { pool?: object }
  if (typeof wrapper.getConnection !== 'function') return undefined
  const pool: Partial<Pool> = Object(wrapper.pool ?? wrapper)
  // The pools of the `mysql` package have no `execute()`.
  return pool.config?.connectionConfig !== undefined && 'execute' in pool ? (pool as Pool) : undefined
}
