import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { openSignalPipe } from '../../../../src/platform/os/signal-pipe.ts'
import { until } from '../../../support/until.ts'

async function start(source: string) {
  const pipe = await openSignalPipe(
    process.platform === 'win32' ? undefined : join(tmpdir(), `p2p-${process.pid}.sock`),
  )
  const env = { ...process.env, NODE_OPTIONS: pipe.nodeOption }
  const child = spawn(process.execPath, ['-e', `${source}; setInterval(() => {}, 1000); console.log()`], { env })
  await once(child.stdout, 'data')
  await until(() => pipe.hasListeners())
  return { pipe, exited: once(child, 'exit'), [Symbol.dispose]: () => pipe.close() }
}

test('runs the signal handler of a connected process', async () => {
  using started = await start(`process.on('SIGTERM', () => process.exit(7))`)
  started.pipe.send('SIGTERM')
  assert.deepEqual(await started.exited, [7, null])
})

test('exits a process that has no handler', async () => {
  using started = await start('')
  started.pipe.send('SIGTERM')
  assert.deepEqual(await started.exited, [143, null])
})

test('kills connected processes when the pipe closes', async () => {
  using started = await start('')
  started.pipe.close()
  assert.notEqual((await started.exited)[0], 0)
})
