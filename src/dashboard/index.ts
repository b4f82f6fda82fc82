/** `halocksmith/dashboard`: a live page of all locks, with their holders and waiters, for any HTTP server in Node. */

export { createDashboard, type DashboardHandler } from './dashboard.js'
export type { DashboardOptions } from './options.js'
