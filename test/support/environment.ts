/** What a test run takes from the environment of whoever starts it. */

/** The variables that the command line, the library or a PostgreSQL driver reads. Those of the tests, such as `HALOCKSMITH_FUZZ`, differ. */
const PRODUCT_VARIABLE =
  /^(REDIS_URL|DATABASE_URL|PG[A-Z_]+|HALOCKSMITH_(URL|PREFIX|TABLE|NODES|SENTINELS|DASHBOARD_TOKEN|NAME|PASSED|RUN|TOKEN))$/

/** A developer's shell may name the servers of another project. The tests must neither use them nor depend on their settings. */
export function removeProductVariables(env: NodeJS.ProcessEnv): void {
  for (const name of Object.keys(env)) {
    if (PRODUCT_VARIABLE.test(name)) delete env[name]
  }
}

/** Whether a test that cannot run fails the run. Only Linux can provide everything that the tests need. */
export function mustRunAllTests(env = process.env, platform = process.platform): boolean {
  return Boolean(env.CI) && platform === 'linux'
}
