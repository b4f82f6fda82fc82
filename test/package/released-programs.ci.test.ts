import { RELEASES } from '../support/released.js'
import { testReleasedPrograms } from './test-released-programs.js'

testReleasedPrograms([{ target: 'this build', commits: RELEASES.map(({ commit }) => commit) }])
