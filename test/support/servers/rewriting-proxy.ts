import { connect, createServer } from 'node:net'
import { onTestFinished } from 'vitest'
import { encodeCommand, RespParser } from '../../../scripts/servers/resp.mjs'

/** Rewrites a command on its way to the server. */
export type CommandRewrite = (args: readonly string[]) => readonly string[]

/** Returns a command to which the server replies with this error. */
export const errorReplyCommand = (message: string): readonly string[] => ['EVAL', 'return redis.error_reply(ARGV[1])', '0', message]

/**
 * Emulates a Redis-compatible server with a proxy that rewrites commands. It is closed when the test ends.
 *
 * @returns the proxy's port
 */
export async function startRewritingProxy(target: { readonly port: number }, rewrite: CommandRewrite): Promise<number> {
  const sockets = new Set<{ destroy(): unknown }>()
  const listener = createServer((client) => {
    const server = connect(target.port, '127.0.0.1')
    const commands = new RespParser()
    client.on('data', (chunk) => commands.push(chunk, (args) => server.write(encodeCommand(rewrite(args as string[])))))
    server.on('data', (chunk) => client.write(chunk))
    for (const [socket, other] of [
      [client, server],
      [server, client],
    ] as const) {
      sockets.add(socket)
      socket.on('error', () => {}).on('close', () => other.destroy())
    }
  })
  await new Promise<void>((resolve) => listener.listen(0, '127.0.0.1', resolve))
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy()
    listener.close()
  })
  return (listener.address() as { port: number }).port
}

/** Prepends Lua code to every script. In that code, `real` is the server's `redis` object, and `redis` can be redefined for the script. */
export const withPrologue =
  (prologue: string): CommandRewrite =>
  (args) => {
    if (args[0] === 'EVALSHA') return errorReplyCommand('NOSCRIPT No matching script.')
    if (args[0] !== 'EVAL') return args
    return ['EVAL', `local real = redis\n${prologue}\n${args[1]}`, ...args.slice(2)]
  }
