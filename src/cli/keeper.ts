/** The program in the background that `halocksmith hold` starts. */

import { useCompiled } from './compiled.js'

useCompiled('keeper')
void import('./keeping.js')
