const holds = { model: 'lockfile.pml', check: 'safety', expect: 'holds' }
const twoOfOurs = { ...holds, expect: 'violated', violates: /ourHolders<=1/ }
const oneOfEach = { ...holds, expect: 'violated', violates: /peerHolders/ }
const withoutTakeover = { PEER: 1, EXCLUDES_PEER: 1, NOTHING_STALE: 1 }
const withCleanUp = { CLEAN_UP: 1, NOTHING_STALE: 1, ATTEMPTS: 1 }

/** @type {import('./check.mjs').Run[]} */
export default [
  { ...holds, name: 'lockfile: POSIX renames', defines: {} },
  { ...holds, name: 'lockfile: Windows renames', defines: { WINDOWS: 1 } },
  { ...holds, name: 'lockfile: at most one of ours beside proper-lockfile', defines: { PEER: 1 } },
  { ...holds, name: 'lockfile: excludes proper-lockfile if nothing is stale', defines: withoutTakeover },
  { ...holds, name: 'lockfile: claims are deleted', defines: withCleanUp },
  { ...twoOfOurs, name: 'lockfile: a deleted claim counts as a dead holder', defines: { ...withCleanUp, MISSING_IS_DEAD: 1 } },
  { ...twoOfOurs, name: 'lockfile: a dead claim is removed recursively', defines: { RECURSIVE_REMOVAL: 1 } },
  { ...oneOfEach, name: 'lockfile: the tag is ignored', defines: { ...withoutTakeover, IGNORE_TAG: 1 } },
  { ...twoOfOurs, name: 'lockfile, limit: the lease of a live holder expires', defines: { LEASE_EXPIRES: 1 } },
  { ...twoOfOurs, name: 'lockfile, limit: a claim is deleted during a stale takeover', defines: { CLEAN_UP: 1 } },
  { ...oneOfEach, name: 'lockfile, limit: both libraries take over a stale lock', defines: { PEER: 1, EXCLUDES_PEER: 1 } },
]
