import { VERSION } from './version.generated.js'

/** The package's name and version. The build reads the version from package.json. */
export const LIBRARY = { name: 'halocksmith', version: VERSION }

/** The renewal worker must have the same value as the main thread. Increase the suffix when the data that they exchange changes. */
export const WORKER_VERSION = `${VERSION}+6`
