import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync } from 'node:fs'
import { resolve } from 'node:path'
import { test } from 'node:test'

const SOURCE = JSON.stringify(resolve(import.meta.dirname, '../../../src/cli/process-context.ts'))

/** Runs until interrupted, prints the reason and exits once nothing keeps it alive. */
const PROGRAM = `
  const { processContext } = await import(${SOURCE})
  const host = processContext()
  const { signal, dispose } = host.interruption()
  signal.addEventListener('abort', () => {
    host.sendToParent({ type: 'stopping', reason: signal.reason.message })
    console.log(signal.reason.message)
    if (!process.connected) dispose()
  })
  process.on('message', () => dispose())
  host.sendToParent({ type: 'ready' })
`

async function start(): Promise<{ child: ChildProcess; output: () => string; ended: Promise<unknown[]> }> {
  const child = spawn(process.execPath, ['--conditions=source', '--input-type=module', '-e', PROGRAM], {
    stdio: ['ignore', 'pipe', 'inherit', 'ipc'],
  })
  let said = ''
  child.stdout?.on('data', (chunk: Buffer) => (said += chunk.toString()))
  // Do not wait for 'close', which never fires after this side has disconnected.
  const exited = once(child, 'exit')
  const drained = once(child.stdout as NodeJS.EventEmitter, 'end')
  const ended = Promise.all([exited, drained]).then(([exit]) => exit)
  assert.deepEqual((await once(child, 'message'))[0], { type: 'ready' })
  return { child, output: () => said, ended }
}

test('treats a duplicated signal as one stop request, then lets the process exit', {
  skip: process.platform === 'win32',
}, async () => {
  const { child, output, ended } = await start()
  child.kill('SIGTERM')
  child.kill('SIGINT')
  const [event] = (await once(child, 'message')) as [{ type: string; reason: string }]
  assert.match(event.reason, /^received SIG(TERM|INT)$/)
  child.send('end')
  assert.deepEqual(await ended, [0, null])
  assert.equal(output(), `${event.reason}\n`)
})

test('stops when the parent process exits', async () => {
  const { child, output, ended } = await start()
  child.disconnect()
  assert.deepEqual(await ended, [0, null])
  assert.equal(output(), 'the parent process exited\n')
})

test('prints a readable error when the output device is full', { skip: process.platform !== 'linux' }, async () => {
  const program = `const { processContext } = await import(${SOURCE}); processContext().output.write('x')`
  const full = openSync('/dev/full', 'w')
  const child = spawn(process.execPath, ['--conditions=source', '--input-type=module', '-e', program], {
    stdio: ['ignore', full, 'pipe'],
  })
  closeSync(full)
  let said = ''
  child.stderr?.on('data', (chunk: Buffer) => (said += chunk.toString()))
  assert.deepEqual((await once(child, 'close'))[0], 1)
  assert.match(said, /^error: Cannot write the output: No space left on the disk that holds the output\..*\n$/)
})

test('a closed standard error raises no exception', { skip: process.platform === 'win32' }, async () => {
  const program = `
    const { processContext } = await import(${SOURCE})
    const { stderr } = processContext()
    const timer = setInterval(() => stderr.write('x', (error) => error && clearInterval(timer)), 1)`
  const child = spawn(process.execPath, ['--conditions=source', '--input-type=module', '-e', program], {
    stdio: ['ignore', 'ignore', 'pipe'],
  })
  child.stderr.destroy()

  assert.deepEqual(await once(child, 'exit'), [0, null])
})

test("keeps the command's exit code if the reader has closed the pipe", {
  skip: process.platform === 'win32',
}, async () => {
  for (const [code, expected] of [
    ['3', 3],
    ['undefined', 0],
  ] as const) {
    const program = `
      const { processContext } = await import(${SOURCE})
      const { output } = processContext()
      process.stdout.once('error', () => (process.exitCode = ${code}))
      setInterval(() => output.write('x'), 1)`
    const child = spawn(process.execPath, ['--conditions=source', '--input-type=module', '-e', program], {
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    child.stdout.destroy()
    assert.deepEqual(await once(child, 'exit'), [expected, null])
  }
})
