/** The package's name and version, as in package.json. Sent to Redis in CLIENT SETINFO. */
export const LIBRARY = { name: 'halocksmith', version: '3.2.0' }

/** The renewal worker must have the same value as the main thread. Increase the suffix when the data that they exchange changes. */
export const WORKER_VERSION = `${LIBRARY.version}+2`
