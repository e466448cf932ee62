import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { test } from 'node:test'
import { familyOf, memoryOf, processesWith } from '../../../../src/runtime/processes/linux-processes.ts'

const MIB = 1024 * 1024
/** Fills 48 MiB, then forks four times: the children share these pages as long as nobody writes to them. */
const FORKS = `
kept=$(head -c ${48 * MIB} /dev/zero | tr '\\0' x)
for each in 1 2 3 4; do (sleep 600; :) & done
echo ready
wait
`

test('counts memory shared by forked processes once', { skip: process.platform !== 'linux' }, async (t) => {
  const child = spawn('/bin/sh', ['-c', FORKS], { detached: true, stdio: ['ignore', 'pipe', 'inherit'] })
  t.after(() => process.kill(-(child.pid as number), 'SIGKILL'))
  await once(child.stdout, 'data')
  const family = await familyOf(child.pid as number)
  assert.ok(family.length >= 5)
  const bytes = await memoryOf(family)
  assert.ok(bytes > 45 * MIB && bytes < 110 * MIB, `${bytes}`)
})

test('reports no usage for exited processes', async () => {
  assert.equal(await memoryOf([2 ** 30]), 0)
})

test('finds a variable at the end of a large environment', { skip: process.platform !== 'linux' }, async (t) => {
  const mark = `é-${process.pid}`
  const env = { FIRST: 'x'.repeat(100_000), P2P_TEST_MARK: mark }
  const child = spawn('/bin/cat', { env })
  t.after(() => child.kill())
  child.stdin.write('.')
  await once(child.stdout, 'data')
  assert.deepEqual(await processesWith('P2P_TEST_MARK', (value) => value === mark), [child.pid])
})
