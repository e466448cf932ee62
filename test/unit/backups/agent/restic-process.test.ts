import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runWithoutDescriptors } from '../../../support/without-descriptors.ts'

test('without free file descriptors, restic fails and the node keeps running', {
  skip: process.platform === 'win32' && 'needs ulimit',
}, async () => {
  const lines = await runWithoutDescriptors(`
    import { startRestic } from './src/backups/agent/restic-process.ts'
    import { systemClock } from './src/platform/system-clock.ts'
    const restic = startRestic(systemClock, ['version'], { env: {}, retriesMax: 0, signal: new AbortController().signal })
    await new Promise((resolve) => restic.stdin.write('data', resolve))
    await Array.fromAsync(restic.stdout)
    console.log(await restic.done.catch((error) => error.code))
    await restic.stop()`)

  assert.deepEqual(lines, ['EMFILE'])
})
