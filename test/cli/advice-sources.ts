/** Finds the lines of src/ that have a command, and accounts for those that the table of advice.ci.test.ts does not follow. */

import { listFiles, read } from '../tidy/project-files.js'

/** A file in src/, and a part of its line. An empty part stands for all lines. */
export type Source = readonly [file: string, text: string]

const COMMANDS = [
  /\bformatCommand\(/,
  /\bhalocksmith (run|hold|ls|show|top|dashboard|release|reset|forget|doctor|completion|--|\$\{)/,
  /\b(npm|npx|redis-cli|psql|mysqldump|mongosh|sudo|chmod|chown|kill|rm|docker|systemctl|sysctl) [-\w$]/,
  /\b(ALTER|GRANT|REVOKE|CREATE POLICY|SET GLOBAL|CONFIG SET|ACL SETUSER|proxy_set_header) /,
  /['`](.* )?[Rr]un( as root)?(:(?! \()| "| [\w.]+\(\))/,
  /\b[Cc]all [\w.]+\(\$\{/,
  /\b([Aa]dd|[Pp]ass|to) --\w/,
]

export const hasCommand = (line: string): boolean => !/^\s*(\/?\*|\/\/)/.test(line) && COMMANDS.some((pattern) => pattern.test(line))

export const findCommands = (): Source[] =>
  listFiles('src', '')
    .filter((path) => /(?<!\.generated)\.(ts|mjs|html)$/.test(path))
    .flatMap((path) =>
      read(path)
        .split('\n')
        .filter(hasCommand)
        .map((line) => [path.slice('src/'.length), line.trim()] as const),
    )

/** Advice that needs the setup of another test file, which follows it. */
export const FOLLOWED_ELSEWHERE: Readonly<Record<string, readonly Source[]>> = {
  'cli/completion.ci.test.ts': [['cli/output/help.ts', 'halocksmith completion']],
  'cli/list-and-release.ci.test.ts': [
    ['cli/commands/release.ts', 'Pass --yes'],
    ['cli/commands/release.ts', 'pass --holder TOKEN'],
  ],
  'cli/store-selection.ci.test.ts': [['cli/args/store-variables.ts', '']],
  'dashboard/proxies.matrix.test.ts': [['dashboard/host-names.ts', 'proxy_set_header']],
  'package/users.ci.test.ts': [['store/sqlite/directory/access-remedies.ts', '']],
  'stores/mongodb/connecting.ci.test.ts': [
    ['store/mongodb/failures.ts', 'rs.initiate()'],
    ['store/mongodb/topology.ts', 'rs.initiate()'],
  ],
  'stores/mysql/altered-table.ci.test.ts': [
    ['fence/guard-errors.ts', 'TO <user>'],
    ['store/mysql/guard-rows.ts', 'ENGINE=InnoDB'],
    ['store/mysql/table-definition.ts', 'ENGINE=InnoDB'],
  ],
  'stores/mysql/operation.ci.test.ts': [['store/mysql/failures.ts', 'Have an administrator run']],
  'stores/postgres/cli.ci.test.ts': [['cli/commands/doctor/postgres/old-transaction.ts', 'pg_terminate_backend']],
  'stores/postgres/guard/keepalive.ci.test.ts': [['fence/guard-errors.ts', "the transaction's role may not call"]],
  'stores/postgres/guard/transactions.ci.test.ts': [
    ['fence/guard-errors.ts', 'TO <role>'],
    ['fence/guard-errors.ts', 'row-level security hides'],
  ],
}

export const NOT_FOLLOWED: readonly Source[] = [
  // A synopsis, or the name of a command whose arguments only the user knows.
  ['cli/args/run-args.ts', 'halocksmith hold NAME'],
  ['cli/args/run-args.ts', 'halocksmith run NAME'],
  ['cli/args/usage.ts', 'requires exactly one lock name'],
  ['cli/completion/scripts.ts', 'requires a supported shell'],
  ['cli/output/help.ts', 'Usage: '],
  ['cli/output/help.ts', 'Every command needs a store'],
  ['cli/process/calling-process.ts', 'or use halocksmith run'],
  ['store/mongodb/mongodb-backend.ts', 'start mongod with --replSet'],
  ['store/mysql/failures.ts', 'Raise it with ALTER USER'],
  ['store/redis/clients/builtin/cluster.ts', 'redis-cli --cluster create'],
  // Constant text, which needs the registry.
  ['opentelemetry/options.ts', 'npm install'],
  ['store/mongodb/thread-runner.ts', 'npm install'],
  ['store/mysql/connection.ts', 'npm install'],
  ['store/mysql/options.ts', 'npm install'],
  ['store/postgres/drivers/drivers.ts', 'npm install'],
  ['store/sqlite/driver.ts', 'npm install'],
  // Not a message.
  ['cli/args/store-options.ts', 'process.title'],
  ['cli/output/advice.ts', ''],
  ['cli/process/watchdog.ts', 'kill -'],
  ['store/postgres/connection/statement-tracker.ts', 'comment ='],
  ['store/postgres/drivers/pg-driver.ts', 'randomUUID()'],
  ['store/postgres/table/table-definition.ts', 'EXECUTE'],
  // No advice, but a comment in a statement of doctor, for the reader of the server's log.
  ['cli/commands/doctor/postgres/pooler.ts', 'SHOW pool_version'],
]
