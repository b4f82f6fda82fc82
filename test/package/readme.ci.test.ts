import { describe, inject } from 'vitest'
import { testFirstSteps } from './first-steps.js'

describe('installed from a packed file', () => testFirstSteps(inject('app')))
