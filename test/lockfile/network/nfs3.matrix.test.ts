// Needs user-mode Linux, and its file servers.

import { describeFileSystem } from './scenarios.js'

// Lock files use no byte-range locks, so `nolock` only spares each client an rpc.statd.
describeFileSystem('NFS 3', { protocol: 'nfs', mountOptions: 'vers=3,nolock' })
