import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startChild } from '../../../../src/platform/os/index.ts'
import { runWithoutDescriptors } from '../../../support/without-descriptors.ts'

test('a guard that could not be started covers all processes once another is added', {
  skip: process.platform === 'win32' && 'Windows needs no guard',
}, async () => {
  const first = startChild('sleep', ['30'])
  const second = startChild('sleep', ['30'])

  await runWithoutDescriptors(`
    import { OrphanGuard } from './src/runtime/processes/orphan-guard.ts'
    const guard = new OrphanGuard()
    guard.addProcess(${first.pid})
    freeDescriptors()
    guard.addProcess(${second.pid})`)

  assert.equal((await first.exited).signal, 'SIGKILL')
  assert.equal((await second.exited).signal, 'SIGKILL')
})
