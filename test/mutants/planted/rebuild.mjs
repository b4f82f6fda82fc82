// @ts-check
// Builds the code of dist/ again, and keeps its declarations. That takes a fraction of the time of `npm run build`.

import { resolve } from 'node:path'
import { bundle } from '../../../scripts/bundle.mjs'
import { writeFacades } from '../../../scripts/facades.mjs'
import { writeScripts } from '../../../scripts/generate-lua.mjs'

writeScripts(resolve('src/store/redis'))
await bundle(resolve(), resolve('dist'))
writeFacades(resolve(), resolve('dist'))
