/** HTTP servers for dashboard tests, and raw requests that a browser would not send. */

import { createServer, type IncomingHttpHeaders, type RequestListener, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import { afterEach } from 'vitest'

/** Returns a function that serves a handler on the loopback interface until the test ends, and resolves to its URL. */
export function useHttpServer(): (handler: RequestListener) => Promise<string> {
  const cleanups: (() => void)[] = []
  afterEach(() => {
    for (const cleanup of cleanups.splice(0)) cleanup()
  })
  return async (handler) => {
    const server = createServer(handler)
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
    cleanups.push(() => {
      server.close()
      server.closeAllConnections()
    })
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  }
}

/** Calls a handler from another listener, as an application does. */
export function mount(handler: RequestListener): RequestListener {
  return (request, response) => handler(request, response)
}

/** A reverse proxy that rewrites `Host` to the host of `url`, as many proxies do. `extraHeaders` returns additional request headers. */
export function proxyTo(url: string, extraHeaders: (headers: IncomingHttpHeaders) => object = () => ({})): RequestListener {
  const { hostname, port, host } = new URL(url)
  return (incoming, response) => {
    const headers = { ...incoming.headers, host, ...extraHeaders(incoming.headers) }
    const upstream = request({ hostname, port, path: incoming.url, method: incoming.method, headers }, (reply) => {
      response.writeHead(reply.statusCode ?? 0, reply.headers)
      reply.pipe(response)
    })
    incoming.pipe(upstream.on('error', () => response.destroy()))
  }
}

export interface HttpResponse {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly text: string
  /** Undefined if the response is not JSON. */
  readonly body: any
}

/** Sends a request. Unlike `fetch`, it accepts forbidden headers and does not follow redirects. */
export function send(url: string, headers: Readonly<Record<string, string>> = {}, method = 'GET'): Promise<HttpResponse> {
  return new Promise((resolve, reject) => {
    const outgoing = request(url, { method, headers }, async (response) => {
      let text = ''
      for await (const chunk of response.setEncoding('utf8')) text += chunk
      const isJson = response.headers['content-type'] === 'application/json'
      const body = isJson && text !== '' ? JSON.parse(text) : undefined
      resolve({ status: response.statusCode ?? 0, headers: response.headers, text, body })
    })
    outgoing.on('error', reject).end()
  })
}
