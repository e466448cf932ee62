import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Writable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { describe, test } from 'node:test'
import { runChild, startChild, tryChild } from '../../../../src/platform/os/index.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'
import { runWithoutDescriptors } from '../../../support/without-descriptors.ts'

/** More than a pipe or an argument can hold. */
const LARGE = 'x'.repeat(4 * 1_024 * 1_024)

/** Checks that every way to start the command reports the error, and that the child is safe to use meanwhile. */
async function assertCannotStart(command: string, args: string[], code: string): Promise<void> {
  const child = startChild(command, args, { stdio: ['pipe', 'pipe', 'pipe', 'ipc'] })
  assert.equal(child.pid, undefined)
  assert.equal(child.isRunning(), false)
  assert.equal(child.kill('SIGCONT'), false)
  child.stdin.end('input')
  child.send({})

  assert.equal(await text(child.stdout), '')
  await assert.rejects(child.exited, { code })
  await assert.rejects(child.closed, { code })
  await assert.rejects(runChild(command, args, { input: 'input' }), { code, stdout: '', stderr: '' })
}

// An uncaught exception or an unhandled rejection fails any of these tests.
describe('child processes', { skip: process.platform === 'win32' && 'needs a POSIX shell' }, () => {
  test('a missing program is reported', (t) =>
    assertCannotStart(join(temporaryDirectory(t, 'p2p-child-'), 'missing'), [], 'ENOENT'))

  test('a program that may not be executed is reported', async (t) => {
    const program = join(temporaryDirectory(t, 'p2p-child-'), 'program')
    writeFileSync(program, '#!/bin/sh\n', { mode: 0o600 })
    await assertCannotStart(program, [], 'EACCES')
  })

  test('an argument that is too long is reported', () => assertCannotStart('true', [LARGE], 'E2BIG'))

  test('an invalid argument throws', async () => {
    assert.throws(() => startChild('true', ['\0']), TypeError)
    await assert.rejects(tryChild('true', ['\0']), TypeError)
  })

  test('a lack of file descriptors is reported, and children start again afterwards', async () => {
    const lines = await runWithoutDescriptors(`
      import { once } from 'node:events'
      import { startChild, tryChild } from './src/platform/os/index.ts'
      const child = startChild('true', [], { stdio: ['pipe', 'pipe', 'pipe', 'pipe', 'ipc'] })
      child.stdin.write('input')
      child.stdio[3].end('input')
      child.send({})
      child.disconnect()
      await once(child.stderr, 'close')
      console.log(await child.closed.catch((error) => error.code))
      console.log((await tryChild('true', [], { input: 'input' })).error.code)
      freeDescriptors()
      console.log((await tryChild('cat', [], { input: 'started' })).stdout)`)

    assert.deepEqual(lines, ['EMFILE', 'EMFILE', 'started'])
  })

  test('a child may close its input and its extra pipes early', async () => {
    const child = startChild('sh', ['-c', 'exec <&- 3<&-; echo closed; exec sleep 60'], {
      stdio: ['pipe', 'pipe', 'ignore', 'pipe'],
    })
    const writes = [child.stdin, child.stdio[3] as Writable].map(
      (pipe) => new Promise((resolve) => pipe.write(LARGE, resolve)),
    )
    await once(child.stdout, 'data')
    await Promise.all(writes)

    assert.ok(child.stdin.errored)
    assert.equal(child.kill(), true)
    assert.deepEqual(await child.closed, { code: null, signal: 'SIGTERM' })
  })

  test('a program that fails without reading its input is reported with its code and output', async () => {
    const running = runChild('sh', ['-c', 'exec <&-; echo out; echo err >&2; exit 3'], { input: LARGE })
    await assert.rejects(running, { code: 3, stdout: 'out\n', stderr: 'err\n', message: /^Command failed: sh/ })
  })

  test('messages pass both ways, and are dropped once the child has exited', async () => {
    const echo = `process.once('message', (message) => process.send(message))`
    const child = startChild(process.execPath, ['--eval', echo], { stdio: ['ipc', 'ignore', 'ignore'] })
    child.send({ id: 1 })
    assert.deepEqual(await new Promise((resolve) => child.onMessage(resolve)), { id: 1 })
    await child.closed

    child.send({ id: 2 })
    child.disconnect()
    await assert.rejects(new Promise((_, reject) => child.send({ id: 3 }, reject)), { code: 'ERR_IPC_CHANNEL_CLOSED' })
  })

  test('an abort stops the child and rejects', async () => {
    const stopping = new AbortController()
    const { signal } = stopping
    const child = startChild('cat', [], { signal })
    const running = runChild('cat', [], { signal })
    stopping.abort()

    await assert.rejects(running, { name: 'AbortError' })
    await assert.rejects(child.exited, { name: 'AbortError' })
    assert.equal(await text(child.stdout), '')
  })

  test('only "closed" waits for the output of a process that the child has left behind', async () => {
    const child = startChild('sh', ['-c', 'cat <&3 & exit 2'], { stdio: ['ignore', 'pipe', 'ignore', 'pipe'] })
    let output = ''
    child.stdout.on('data', (chunk) => (output += chunk))
    assert.deepEqual(await child.exited, { code: 2, signal: null })

    const extra = child.stdio[3] as Writable
    extra.end('late')
    await child.closed
    assert.equal(output, 'late')
  })
})
