import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import type { Attempt } from '../../../src/service/tasks/attempt.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { startNode, turn } from '../service/support/node.ts'

const MAIN = `import { once } from 'node:events'
import { defineService, method } from 'p2p-core/service'
export default defineService({ name: 'shop', version: '1.0.0', description: 'x', methods: {
  write: method({ description: 'x', timeoutMs: 3_600_000, async handler(_, { signal }) {
    await once(signal, 'abort')
    throw signal.reason
  } }),
} })`

/** Starts a node with a task that ends only when it is aborted. */
async function busyNode(t: TestContext, stopTimeoutMs: number | undefined) {
  const folder = temporaryDirectory(t)
  writeFileSync(join(folder, 'main.js'), MAIN)
  const node = await startNode()
  t.after(() => node.manager.stop())
  await node.manager.host.deploy({
    name: 'shop',
    version: '1.0.0',
    folder,
    kind: 'inline',
    instances: 1,
    manifest: { stopTimeoutMs },
    permissions: { net: false, childProcess: false, read: [], write: [] },
    config: {},
    secrets: {},
  })

  const [instance] = node.manager.taskTargets.instancesOf('shop')
  const start = { task: 'report', attempt: 1, params: '{}', history: [], waits: [], nowMs: 0 }
  const call = { caller: { kind: 'node', ...node.identity, service: 'shop' }, traceId: 'a'.repeat(32), hops: 0 }
  return { ...node, ended: instance?.run({ method: 'shop/write', start, call, link: {} } as unknown as Attempt) }
}

for (const [stopTimeoutMs, seconds] of [
  [undefined, 45],
  [120_000, 120],
  [900_000, 180],
] as const) {
  test(`a stopping node waits ${seconds} s for a task, and then interrupts it`, async (t) => {
    const { manager, clock, ended } = await busyNode(t, stopTimeoutMs)
    const said: string[] = []
    const finished = manager.finishWork((text) => said.push(text), new AbortController().signal)
    assert.deepEqual(said, [`Waiting up to ${seconds} s for 1 task to finish`])

    clock.advance(seconds * 1_000 - 1)
    await turn()
    assert.equal(manager.get('shop')?.status, 'running')
    assert.deepEqual(manager.taskTargets.instancesOf('shop'), [])

    clock.advance(1)
    await finished
    assert.equal((await ended)?.type, 'interrupted')
  })
}
