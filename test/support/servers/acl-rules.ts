import { readFileSync } from 'node:fs'

const guide = readFileSync(new URL('../../../docs/redis-acl.md', import.meta.url), 'utf8')

/** The rules of the `ACL SETUSER` command in docs/redis-acl.md, after the user name and password. */
export const ACL_RULES: readonly string[] = /^ACL SETUSER locks on >\S+ ([^`]+)```/m.exec(guide)?.[1]?.trim().split(/\s+/) ?? []

/** Whether a rule is something other than a command permission. */
export const isPattern = (rule: string): boolean => !rule.startsWith('+')

export const COMMAND_PERMISSIONS = ACL_RULES.filter((rule) => !isPattern(rule))

/** Returns the additional permissions that a use case needs, according to the table in the docs. */
export function getExtraPermissions(useCase: string): string[] {
  const row = guide.split('\n').find((line) => line.startsWith(`| ${useCase}`))
  if (row === undefined) throw new Error(`docs/redis-acl.md has no table row for ${useCase}`)
  return [...row.matchAll(/(?<=[`\s])[+&][a-z\\|+-]+/g)].map(([permission]) => permission.replaceAll('\\', ''))
}

/** Returns the commands, keys and channels that `ACL LOG` lists as denied to a user. */
export function getDenials(log: unknown[][], username: string): string[] {
  return log.flatMap((entry) => {
    const fields = Object.fromEntries(entry.flatMap((field, i) => (i % 2 === 0 ? [[field, entry[i + 1]]] : [])))
    // Since Redis 7.2, clients send their library name with CLIENT SETINFO. Nothing depends on it.
    return fields.username === username && fields.object !== 'client|setinfo' ? [String(fields.object)] : []
  })
}
