import { describe, expect, test } from 'vitest'
import { rejectWrapper } from '../../../../src/cli/process/calling-process.js'
import { createCmdCommand, resolveWindowsCommand } from '../../../../src/cli/process/windows/command-line.js'
import { getWindowsCommandLine, terminateProcessTree } from '../../../../src/cli/process/windows/processes.js'

/** The CLI's branches for Windows and macOS. test/package/windows-processes.matrix.test.ts runs those that Wine supports. */

const CMD = ['cmd.exe', '/d', '/e:on', '/v:off', '/s', '/c']

describe('a command on Windows', () => {
  const FILES = [
    'C:\\a\\tsc',
    'C:\\a\\tsc.cmd',
    'C:\\b c\\tsc.exe',
    'C:\\b c\\git.exe',
    'C:\\b c\\git.cmd',
    'C:\\a\\v1.2.bat',
    'C:\\a\\x.py',
  ]
  const resolve = (command: string[], env = {}) =>
    resolveWindowsCommand({ command }, { PATH: 'C:\\a;;"C:\\b c"', ...env }, (path) => FILES.includes(path))

  test.each([
    ['git', ['C:\\b c\\git.exe']],
    ['tsc.exe', ['C:\\b c\\tsc.exe']],
    ['tsc', [...CMD, '"C:\\a\\tsc.cmd"']],
    ['v1.2', [...CMD, '"C:\\a\\v1.2.bat"']],
    ['C:/b c/git.cmd', [...CMD, '""C:\\b c\\git.cmd""']],
    ['x.py', ['C:\\a\\x.py']],
  ])('is found by directory, then by extension: %s', (name, expected) => {
    expect(resolve([name]).command).toEqual(expected)
  })

  test('follows PATHEXT', () => {
    expect(resolve(['x'], { PATHEXT: '.EXE;.PY' }).command).toEqual([...CMD, '"C:\\a\\x.py"'])
    expect(() => resolve(['x'])).toThrow(expect.objectContaining({ code: 'ENOENT' }))
  })

  test('is searched in the working directory first, unless the environment forbids it', () => {
    const find = (env: object) => resolveWindowsCommand({ command: ['a.exe'] }, { PATH: 'C:\\bin', ...env }, () => true).command
    expect(find({})).not.toEqual(['C:\\bin\\a.exe'])
    expect(find({ NoDefaultCurrentDirectoryInExePath: '1' })).toEqual(['C:\\bin\\a.exe'])
  })

  test('leaves the quoting to Node.js if it is a program', () => {
    expect(resolve(['git', 'a "b"\n%OS%'])).toEqual({ command: ['C:\\b c\\git.exe', 'a "b"\n%OS%'] })
  })

  test.each([
    ['C:\\dir\\', 'C:\\dir\\'],
    ['', '""'],
    ['a=b', '"a=b"'],
    ['"&calc', '"""&calc"'],
    ['a\\"b c\\', '"a\\\\""b c\\\\"'],
    ['%OS%', '"%%cd:~,%OS%%cd:~,%"'],
  ])('quotes %j as %s if it is a batch file', (arg, quoted) => {
    expect(resolve(['tsc', arg])).toEqual({ command: [...CMD, `"C:\\a\\tsc.cmd ${quoted}"`], isVerbatim: true })
  })

  test('runs in ComSpec, and cannot have a line break', () => {
    expect(createCmdCommand('dir', { ComSpec: 'D:\\cmd.exe' }).command[0]).toBe('D:\\cmd.exe')
    for (const line of ['a\nb', 'a\rb']) expect(() => createCmdCommand(line)).toThrow('line breaks')
  })
})

describe('processes on Windows', () => {
  function createSystem(powerShellOutput: string | undefined, running = [12, 24]) {
    const calls: string[] = []
    const run = (program: string, args: readonly string[]) => {
      calls.push(`${program} ${args.join(' ')}`)
      return program.endsWith('powershell.exe') ? powerShellOutput : powerShellOutput && 'SUCCESS'
    }
    return { calls, run, isAlive: (pid: number) => running.includes(pid), kill: (pid: number) => void calls.push(`kill ${pid}`) }
  }

  test('are terminated with their descendants, and with the orphans that they started since the given time', () => {
    const system = createSystem('WARNING: 99\r\n24\r\n')
    expect(terminateProcessTree(12, 1_500, system)).toEqual([12, 24])
    expect(system.calls).toEqual([
      'taskkill.exe /pid 12 /t /f',
      expect.stringMatching(/'ParentProcessId=12'.* -ge \(\[datetime\]'1970-01-01T00:00:01.500Z'\).* -le /),
      'taskkill.exe /pid 24 /t /f',
    ])
  })

  test('are left alone once they have exited, but their orphans are not', () => {
    const system = createSystem('24\r\n', [24])
    terminateProcessTree(12, 0, system)
    expect(system.calls).toEqual([expect.stringContaining('ParentProcessId=12'), 'taskkill.exe /pid 24 /t /f'])
  })

  test('are terminated without the system programs too', () => {
    const system = createSystem(undefined)
    expect(terminateProcessTree(12, 0, system)).toEqual([12])
    expect(system.calls).toContain('kill 12')
  })

  test.each([
    ['C:\\Windows\\system32\\cmd.exe /d /s /c "halocksmith hold ^"a b^""', 'C:\\Windows\\system32\\cmd.exe'],
    ['"C:\\Program Files\\Git\\usr\\bin\\sh.exe" /c/npm/halocksmith hold  "a b" ', '"C:\\Program Files\\Git\\usr\\bin\\sh.exe"'],
  ])('cannot own the lock of hold if they only wrap it: %s', (commandLine, program) => {
    const check = () => rejectWrapper(getWindowsCommandLine(12, createSystem(`${commandLine}\r\n`)), ['hold', 'a b'], 'win32')
    expect(check).toThrow(`hold was started by ${program}, which exits as soon as hold does`)
  })

  test.each(['cmd.exe /c deploy.cmd', 'powershell.exe -File deploy.ps1', ''])('can own the lock of hold: %j', (commandLine) => {
    expect(() => rejectWrapper(commandLine, ['hold', 'x'], 'win32')).not.toThrow()
  })
})
