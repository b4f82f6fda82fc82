// Starts processes in the guest for `kernel.ts`, and relays their input and output. Each message is a line of JSON on a console.
import { spawn } from 'node:child_process'
import { createInterface } from 'node:readline'

const children = new Map()
const send = (message) => process.stdout.write(`${JSON.stringify(message)}\n`)

function start(id, [file, ...args]) {
  // In a process group of its own, because `nsenter` forks.
  const child = spawn(file, args, { detached: true })
  children.set(id, child)
  let stderr = ''
  child.stderr.on('data', (text) => (stderr += text))
  child.on('error', (error) => (stderr += error))
  // The process may have exited before its input arrives.
  child.stdin.on('error', () => {})
  createInterface({ input: child.stdout }).on('line', (line) => send({ id, line }))
  child.on('close', (code, signal) => {
    children.delete(id)
    send({ id, exit: { status: signal ?? code, stderr } })
  })
}

function kill(child, signal) {
  try {
    process.kill(-child.pid, signal)
  } catch (error) {
    if (error.code !== 'ESRCH') throw error
  }
}

createInterface({ input: process.stdin }).on('line', (text) => {
  const { id, command, line, signal } = JSON.parse(text)
  const child = children.get(id)
  if (command) start(id, command)
  else if (child && signal) kill(child, signal)
  else child?.stdin.write(`${line}\n`)
})
send({ isReady: true })
