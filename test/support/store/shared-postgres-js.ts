import postgresJs from 'postgres'
import postgresJs349 from 'postgres-3-4-9'

type Options = postgresJs.Options<Record<string, postgresJs.PostgresType>>

/** Functions that create a postgres.js instance which the store shares, as in a bundle, because it finds no package of that major version. */
export const SHARED_POSTGRES_JS = {
  'postgres.js 3.4.9': (url: string, options: Options = {}) =>
    postgresJs349(url, { onnotice: () => {}, ...(options as object) }) as unknown as postgresJs.Sql,
  'postgres.js 4': (url: string, options: Options = {}) => {
    const sql = postgresJs(url, { onnotice: () => {}, ...options })
    // The store recognizes version 4 by this option.
    const { unref_sockets: _, ...likeVersion3 } = sql.options as unknown as Record<string, unknown>
    return new Proxy(sql, { get: (target, key) => (key === 'options' ? likeVersion3 : Reflect.get(target, key)) })
  },
}
