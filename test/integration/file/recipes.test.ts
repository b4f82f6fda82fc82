import { useFolders } from '../../support/file/locks.js'
import { useFolder } from '../../support/file/sqlite.js'
import { testBetweenProcesses } from '../../support/processes/between-processes.js'

const makeLocksmith = useFolders()
const folder = useFolder()
testBetweenProcesses({ url: `file:${folder}` }, () => makeLocksmith(folder), true)
