// @ts-check
/** Opens `url` from the working directory `cwd`, optionally changes to `thenCwd`, acquires `k`, reports it and waits to be killed. */
import { createLocksmith } from 'halocksmith'
import { args, send } from '../processes/workers/channel.mjs'

const { cwd, url, thenCwd } = args
process.chdir(cwd)
const locksmith = createLocksmith({ url })
if (thenCwd !== undefined) process.chdir(thenCwd)
await locksmith.acquire('k')
send({ type: 'acquired' })
