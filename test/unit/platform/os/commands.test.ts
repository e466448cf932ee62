import assert from 'node:assert/strict'
import { test } from 'node:test'
import { commandExtensions, invocationOf, shellCommand, terminalCommand } from '../../../../src/platform/os/index.ts'

test('skips the shell script next to a batch file on Windows', () => {
  assert.deepEqual(commandExtensions('npm', 'win32'), ['.exe', '.com', '.cmd', '.bat'])
  assert.deepEqual(commandExtensions('npm.CMD', 'win32'), [''])
  assert.deepEqual(commandExtensions('npm', 'linux'), [''])
})

test('quotes the arguments of a batch file for cmd.exe', () => {
  const words = ['C:\\Program Files\\npm.cmd', 'start', 'a&b', '%PATH%', 'say "hi"', '']
  assert.equal(
    invocationOf(words, 'win32').args.at(-1),
    '""C:\\Program Files\\npm.cmd" start "a&b" "%P2P_PERCENT%PATH%P2P_PERCENT%" "say ""hi""" """',
  )
  assert.deepEqual(invocationOf(words, 'linux').args, words.slice(1))
  assert.throws(() => invocationOf(['run.bat', 'a\nb'], 'win32'), /line break/)
})

test('passes a shell line to cmd.exe unchanged', () => {
  const { command, args } = shellCommand('node -e "1"', 'win32')
  const invocation = invocationOf([command, ...args], 'win32')
  assert.ok(invocation.windowsVerbatimArguments)
  assert.match(invocation.args.at(-1) ?? '', /& node -e "1""$/)
})

test('uses the terminal command of each system', () => {
  assert.match(terminalCommand('top', 'darwin')?.join(' ') ?? '', /script -q \/dev\/null /)
  assert.equal(terminalCommand('top', 'win32'), undefined)
})
