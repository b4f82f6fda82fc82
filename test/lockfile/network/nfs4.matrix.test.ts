// In the matrix because it needs a Linux kernel and file servers.

import { describeFileSystem } from './scenarios.js'

describeFileSystem('NFS 4.2', { protocol: 'nfs', mountOptions: 'vers=4.2' })
