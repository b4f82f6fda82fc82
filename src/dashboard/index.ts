/** `halocksmith/dashboard`: a live web view of all locks, with their holders and waiters, for any Node.js HTTP server. */

export { createDashboard, type DashboardHandler } from './dashboard.js'
export type { DashboardOptions } from './options.js'
