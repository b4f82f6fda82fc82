const holds = { model: 'lockfile.pml', check: 'safety', expect: 'holds' }
const twoOfOurs = { ...holds, expect: 'violated', violates: /ourHolders<=1/ }
const oneOfEach = { ...holds, expect: 'violated', violates: /peerHolders/ }
const withoutTakeover = { PEER: 1, EXCLUDES_PEER: 1, NOTHING_STALE: 1 }

/** @type {import('./check.mjs').Run[]} */
export default [
  { ...holds, name: 'lockfile: POSIX renames', defines: {} },
  { ...holds, name: 'lockfile: Windows renames', defines: { WINDOWS: 1 } },
  { ...holds, name: 'lockfile: at most one of ours beside proper-lockfile', defines: { PEER: 1 } },
  { ...holds, name: 'lockfile: excludes proper-lockfile if nothing is stale', defines: withoutTakeover },
  { ...twoOfOurs, name: 'lockfile: a dead claim is removed recursively', defines: { RECURSIVE_REMOVAL: 1 } },
  { ...oneOfEach, name: 'lockfile: the mark is ignored', defines: { ...withoutTakeover, IGNORE_MARK: 1 } },
  { ...twoOfOurs, name: 'lockfile, limit: the lease of a live holder expires', defines: { LEASE_EXPIRES: 1 } },
  { ...oneOfEach, name: 'lockfile, limit: both libraries take over a stale lock', defines: { PEER: 1, EXCLUDES_PEER: 1 } },
]
