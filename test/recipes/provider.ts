/** The HTTP server that the rate limiter's fleet calls. It records each call, with the time at which its callback started. */

import { once } from 'node:events'
import { createServer } from 'node:http'
import { join } from 'node:path'
import type { Fleet } from './fleet.js'

export async function serveAsProvider({ journal, settings }: Fleet, signal: AbortSignal): Promise<void> {
  const server = createServer(({ headers }, response) => {
    // The arrival would be late after a pause of the caller.
    journal.write('call', { id: `${headers.id}`, atMs: Number(headers.started), note: `${headers.weight}` })
    response.end()
  })
  server.listen(join(settings.dir, 'provider.sock'))
  await once(signal, 'abort')
  server.close()
  server.closeAllConnections()
}
