import { useFileLocksmiths } from '../../support/file/locks.js'
import { useLockDir } from '../../support/file/temp-dir.js'
import { testBetweenProcesses } from '../../support/processes/between-processes.js'

const makeLocksmith = useFileLocksmiths()
const dir = useLockDir()
testBetweenProcesses({ url: `file:${dir}` }, () => makeLocksmith(dir), true)
