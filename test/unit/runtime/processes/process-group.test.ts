import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { describe, type TestContext, test } from 'node:test'
import { signalTo, stopProgram } from '../../../../src/runtime/processes/process-group.ts'
import { systemTools } from '../../../../src/runtime/processes/system-tools.ts'
import { temporaryDirectory } from '../../../support/temporary-directory.ts'

/** A server with one worker. On SIGTERM it tells the worker to finish, exits without it, or ignores the signal. */
const SERVER = `
const mode = process.argv[2]
setInterval(() => {}, 1e6)
if (mode === 'worker') {
  process.on('SIGTERM', () => { console.log('worker signalled'); process.exit() })
  process.on('SIGUSR2', () => { console.log('worker finished'); process.exit() })
  console.log('ready')
} else {
  process.on('SIGTERM', () => {
    if (mode === 'exits') process.exit()
    if (mode !== 'orderly') return
    require('node:child_process').execSync('sleep 0.2; echo saved', { stdio: 'inherit' })
    worker.kill('SIGUSR2')
  })
  var worker = require('node:child_process').spawn(process.execPath, [__filename, 'worker'], { stdio: 'inherit' })
  worker.on('exit', () => process.exit())
}
`
const NEVER_MS = 3_600_000
const { bwrap } = await systemTools()

const skip = process.platform !== 'linux' && 'needs /proc'

// The full tier runs this file again with bubblewrap.
for (const isWrapped of bwrap === undefined ? [false] : [false, true]) {
  /** Runs a script, in which "$@" is the server, and stops it. @returns what its processes print from then on */
  async function stop(t: TestContext, script: string, timeoutMs = NEVER_MS): Promise<string[]> {
    const server = join(temporaryDirectory(t, 'p2p-stop-'), 'server.cjs')
    writeFileSync(server, SERVER)
    const sandbox = isWrapped ? [bwrap as string, '--dev-bind', '/', '/', '--unshare-pid', '--'] : []
    const [command, ...args] = [...sandbox, '/bin/sh', '-c', script, 'sh', process.execPath, server]
    const child = spawn(command, args, { detached: true, stdio: ['ignore', 'pipe', 'inherit'] })
    const pid = child.pid as number
    t.after(() => signalTo(-pid, 'SIGKILL'))
    const output = createInterface(child.stdout)
    await once(output, 'line')
    const lines: string[] = []
    output.on('line', (line) => lines.push(line))
    await Promise.all([once(output, 'close'), stopProgram(pid, { signal: 'SIGTERM', timeoutMs, isWrapped })])
    return lines
  }

  describe(`the stop signal ${isWrapped ? 'in' : 'outside'} the sandbox`, { skip }, () => {
    test('lets the main process stop its children', async (t) => {
      assert.deepEqual(await stop(t, 'exec "$@" orderly'), ['saved', 'worker finished'])
    })

    test('reaches the child of nested shells, but not its children', async (t) => {
      assert.deepEqual(await stop(t, `sh -c '"$@" orderly; true' sh "$@"; true`), ['saved', 'worker finished'])
    })

    test('reaches the child of a shell with a trap, but not the commands of the trap', async (t) => {
      const script = `trap 'sleep 0.2 && echo cleaned' TERM; "$@" worker; true`
      assert.deepEqual(await stop(t, script), ['worker signalled', 'cleaned'])
    })

    test('reaches the children that the main process leaves behind', async (t) => {
      assert.deepEqual(await stop(t, 'exec "$@" exits'), ['worker signalled'])
    })

    test('reaches the children of a wrapper that does not pass it on', async (t) => {
      assert.deepEqual(await stop(t, 'exec "$@" ignores', 200), ['worker signalled'])
    })
  })
}
