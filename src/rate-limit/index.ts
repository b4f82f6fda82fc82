/** `halocksmith/rate-limit`: keeps the calls of all processes within a provider's limits. */

export type { RateLimitCallOptions, RateLimiterOptions } from './options.js'
export { createRateLimiter, type RateLimiter, type RateLimitResult } from './rate-limiter.js'
