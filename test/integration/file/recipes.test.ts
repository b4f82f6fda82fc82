import { useFolders } from '../../support/file/locks.js'
import { useFolder } from '../../support/file/sqlite.js'
import { testBetweenProcesses } from '../../support/processes/between-processes.js'

const makeLocksmith = useFolders()
const dir = useFolder()
testBetweenProcesses({ url: `file:${dir}` }, () => makeLocksmith(dir), true)
