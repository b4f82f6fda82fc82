/** The oldest supported major versions. Older ones are not rejected, because most features work on them. */

export const OLDEST_SERVER = 6
export const OLDEST_DRIVER = 5
