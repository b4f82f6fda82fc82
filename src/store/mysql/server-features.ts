/** What differs between servers. It is read for each connection, because an address can lead to another server later. */

export interface ServerFeatures {
  readonly version: string
  /** See docs/mysql.md. */
  readonly isSupported: boolean
  readonly hasNowait: boolean
  readonly hasSkipLocked: boolean
  /** Galera, or Group Replication in multi-primary mode. Row locks are local to a server, and the others only check writes. */
  readonly isMultiPrimary: boolean
  /** With several primaries, the assignment that makes reads wait for the writes of the others, and its inverse. They need no privilege. */
  readonly consistency: { readonly enable: string; readonly restore: string } | undefined
  /** The account or the server limits the connections of this user. */
  readonly hasUserLimit: boolean
  /** MariaDB can set a variable for one statement. */
  readonly hasSetStatement: boolean
  /** With the other formats, including MIXED, a statement that reads a system variable is logged as rows. */
  readonly logsStatements: boolean
  /** `max_allowed_packet`, or Infinity if the server does not report it. */
  readonly maxPacketBytes: number
}

/** The version in the greeting may be that of a proxy. */
export const FEATURES_SQL =
  "SHOW VARIABLES WHERE Variable_name IN ('version', 'binlog_format', 'wsrep_on', 'wsrep_sync_wait', 'group_replication_single_primary_mode', 'group_replication_consistency', 'max_user_connections', 'max_allowed_packet')"

export function parseFeatures(rows: readonly (readonly unknown[])[]): ServerFeatures {
  const variables = new Map(rows.map(([name, value]) => [`${name}`, `${value}`]))
  const version = variables.get('version') ?? 'unknown'
  const [major = 0, minor = 0] = version.split('.').map(Number)
  const isMariadb = /mariadb/i.test(version)
  // MySQL has all of these features since 8.0. An unknown version counts as recent.
  const isAtLeast = (mariadbMinor: number) => !(major < 8 || (isMariadb && major === 10 && minor < mariadbMinor))
  const isGalera = variables.get('wsrep_on') === 'ON'
  const isGroup = variables.get('group_replication_single_primary_mode') === 'OFF'
  return {
    version,
    isSupported: isAtLeast(11),
    hasNowait: isAtLeast(3),
    hasSkipLocked: isAtLeast(6),
    isMultiPrimary: isGalera || isGroup,
    consistency: getConsistency(variables, isGalera, isGroup),
    hasUserLimit: Number(variables.get('max_user_connections')) > 0,
    hasSetStatement: isMariadb,
    logsStatements: variables.get('binlog_format') === 'STATEMENT',
    maxPacketBytes: Number(variables.get('max_allowed_packet')) || Number.POSITIVE_INFINITY,
  }
}

function getConsistency(variables: ReadonlyMap<string, string>, isGalera: boolean, isGroup: boolean): ServerFeatures['consistency'] {
  if (isGalera) return { enable: 'wsrep_sync_wait = 1', restore: `wsrep_sync_wait = ${variables.get('wsrep_sync_wait') ?? 0}` }

  // MySQL has this variable since 8.0.14.
  const level = variables.get('group_replication_consistency')
  if (!isGroup || level === undefined) return undefined
  return { enable: "group_replication_consistency = 'BEFORE'", restore: `group_replication_consistency = '${level}'` }
}
