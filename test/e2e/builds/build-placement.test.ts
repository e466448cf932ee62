import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { eventually, p2p } from '../support/node-process.ts'
import { startVisitedNode } from '../support/visited-node.ts'

test('a build returns to its cache after the leader restarts, and new settings wait for no other build', async (t) => {
  const { cwd, cluster, run } = await startVisitedNode(t)
  const write = (name: string, code: string, keys: object = {}) => {
    const web = { path: '.', build: 'echo built', command: 'sleep 3600', 'healthy-for': '0s', ...keys }
    return writeFolder(join(cwd, name), { 'p2p.yaml': JSON.stringify({ name, services: { web } }), 'code.txt': code })
  }
  await write('shop', 'first', { limits: { memoryMb: 100 } })
  await run('deploy', 'shop')

  await cluster.coordinator.stop()
  const leader = cluster.launch('c1')
  await leader.ready()
  const worker = await cluster.addWorker('idle', {})
  await worker.event('joined')

  await write('slow', '', { build: { command: 'sleep 3600', label: { node: 'c1' } } })
  await run('deploy', 'slow', '--detach')
  await eventually(
    async () => leader.output(),
    (log) => log.includes('Build started'),
  )

  await write('shop', 'first', { limits: { memoryMb: 200 } })
  assert.match(await run('deploy', 'shop'), /c1 reuses its build.*Reusing the previous build/s)

  await write('shop', 'second')
  const changed = run('deploy', 'shop')
  await eventually(
    () => run('operations', '-o', 'json'),
    (listed) => listed.includes('Waiting for another build on c1'),
  )
  await run('remove', 'slow', '--yes')
  assert.match(await changed, /Building shop-web on c1/)
  assert.doesNotMatch(worker.output(), /Build started/)

  await write('shop', 'first', { limits: { memoryMb: 300 } })
  const plan = await p2p(['plan', 'shop'], { cwd })
  assert.match(plan.stdout, /A node will run: echo built/, 'the cache now holds other code')
})
