/** A local provider of chat completions. It counts requests, open streams and tokens, and keeps streams open until the test ends them. */

import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { onTestFinished } from 'vitest'

/** The requests of one tool loop: each but the last is answered with a call of the tool. */
export const LOOP_REQUESTS = 4
const REPLY = { id: 'reply', created: 1, model: 'small' }

interface ChatRequest {
  readonly messages: readonly { role: string; content: string | null }[]
  readonly max_tokens?: number
  readonly max_completion_tokens?: number
  readonly stream?: boolean
  readonly stream_options?: { include_usage?: boolean }
  readonly tools?: unknown
}

export class Provider {
  requestCount = 0
  /** The tokens of the prompts, and of the longest replies that the requests allowed. */
  reservedTokens = 0
  usedTokens = 0
  replyTokens = 50
  mostOpenStreams = 0
  /** The next requests get these statuses, without a body. */
  readonly statuses: number[] = []
  retryAfter = '1'
  /** Each with the function that sends the rest of its reply. */
  readonly openStreams = new Map<ServerResponse, () => void>()
  private holdsStreams = true

  /** Listens until the test has finished, and resolves to the base URL. */
  async listen(): Promise<string> {
    const server = createServer((request, response) => void this.respond(request, response)).listen(0, '127.0.0.1')
    onTestFinished(() => server.close().closeAllConnections())
    await once(server, 'listening')
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  }

  /** Also applies to later streams. */
  endStreams(): void {
    this.holdsStreams = false
    for (const end of this.openStreams.values()) end()
  }

  breakStreams(): void {
    for (const response of this.openStreams.keys()) response.destroy()
  }

  private async respond(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
    const body = await text(request)
    this.requestCount++
    const status = this.statuses.shift()
    if (status !== undefined) return response.writeHead(status, { 'retry-after': this.retryAfter }).end()

    const chat: ChatRequest = JSON.parse(body)
    const promptTokens = Math.ceil(chat.messages.map(({ content }) => content).join('').length / 4)
    const usage = { prompt_tokens: promptTokens, completion_tokens: this.replyTokens, total_tokens: promptTokens + this.replyTokens }
    this.reservedTokens += promptTokens + (chat.max_completion_tokens ?? chat.max_tokens ?? 0)
    this.usedTokens += usage.total_tokens
    if (chat.stream) return this.stream(response, chat.stream_options?.include_usage ? usage : undefined)

    const callsTool = chat.tools !== undefined && chat.messages.filter(({ role }) => role === 'tool').length < LOOP_REQUESTS - 1
    const toolCall = { id: `call-${this.requestCount}`, type: 'function', function: { name: 'search', arguments: '{}' } }
    const message = { role: 'assistant', ...(callsTool ? { content: null, tool_calls: [toolCall] } : { content: 'A summary' }) }
    const choices = [{ index: 0, message, finish_reason: callsTool ? 'tool_calls' : 'stop' }]
    return response.writeHead(200, { 'content-type': 'application/json' }).end(JSON.stringify({ ...REPLY, choices, usage }))
  }

  private stream(response: ServerResponse, usage: object | undefined): void {
    const send = (chunk: object) => response.write(`data: ${JSON.stringify({ ...REPLY, ...chunk })}\n\n`)
    const end = () => {
      this.openStreams.delete(response)
      send({ choices: [{ index: 0, delta: { content: 'summary' }, finish_reason: 'stop' }] })
      if (usage !== undefined) send({ choices: [], usage })
      response.end('data: [DONE]\n\n')
    }
    response.writeHead(200, { 'content-type': 'text/event-stream' }).on('close', () => this.openStreams.delete(response))
    send({ choices: [{ index: 0, delta: { role: 'assistant', content: 'A ' } }] })
    this.openStreams.set(response, end)
    this.mostOpenStreams = Math.max(this.mostOpenStreams, this.openStreams.size)
    if (!this.holdsStreams) end()
  }
}
