/** The package's name and version, as in package.json. Sent to Redis in CLIENT SETINFO, and used to detect a stale renewal worker. */
export const LIBRARY = { name: 'halocksmith', version: '3.0.0' }
