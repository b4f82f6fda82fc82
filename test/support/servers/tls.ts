import { fileURLToPath } from 'node:url'

/** Returns the path of a key or certificate in `tls/`, which `npm run fixtures:tls` generates. */
export const tlsFile = (name: string): string => fileURLToPath(new URL(`tls/${name}`, import.meta.url))
