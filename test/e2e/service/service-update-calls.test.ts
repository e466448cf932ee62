import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { ended, seenAlive, send, statusOf, succeeded, upload } from '../support/deployments.ts'
import { callMethod, type NodeApi, signIn } from '../support/node-api.ts'
import { eventually, freePort, makeHome, startNode } from '../support/node-process.ts'

/** Returns a service with data, whose old version therefore stops before the new one starts. */
function ledger(version: string, fault = ''): Record<string, string | object> {
  return {
    'manifest.json': { name: 'ledger', version },
    'main.ts': `
      import { writeFileSync } from 'node:fs'
      import { join } from 'node:path'
      import { defineService, method } from 'p2p-core/service'
      export default defineService({
        name: 'ledger',
        version: '${version}',
        description: 'Keeps a file',
        initialize(service) {
          writeFileSync(join(service.dataDirectory, 'book'), '')
          ${fault}
        },
        methods: {
          tell: method({ description: 'Tells its version', public: true, requiredRole: 'viewer', handler: () => '${version}' }),
        },
      })`,
  }
}

test('calls wait while a service with data is updated, restarted, rolled back and moved', {
  timeout: 240_000,
}, async (t) => {
  const home = makeHome(t)
  const port = await freePort()
  const common = { bind_address: '127.0.0.1', rate_limit_enabled: false }
  const first = startNode(t, home.config('c1', { port, coordinator_mode: true, ...common }))
  const { url, operatorFile } = await first.ready()
  const coordinator: NodeApi = { ...(await signIn(url, operatorFile as string)), url }
  const settings = { port: await freePort(), coordinator_addresses: [`127.0.0.1:${port}`], ...common }
  const worker: NodeApi = { ...coordinator, url: (await startNode(t, home.config('w1', settings)).ready()).url }
  await seenAlive(coordinator, 'w1')
  const deploy = async (version: string, fault?: string): Promise<void> => {
    const artifact = await upload(coordinator, join(home.directory, 'ledger'), ledger(version, fault))
    const placement = { labels: { role: 'worker' } }
    await send(coordinator, 'PUT', '/api/deployments/ledger', { artifact, count: 1, placement, healthy_ms: 200 })
  }
  await deploy('1.0.0')
  await succeeded(coordinator, 'ledger')

  const answers = new Map<string, number>()
  const over = new AbortController()
  const keepCalling = async (api: NodeApi, node: string): Promise<void> => {
    while (!over.signal.aborted) {
      const answer = await callMethod(api, { method: 'ledger/tell', node, timeoutMs: 15_000 }).catch(String)
      answers.set(String(answer), (answers.get(String(answer)) ?? 0) + 1)
    }
  }
  const callers = [keepCalling(worker, 'local'), keepCalling(coordinator, 'worker'), keepCalling(coordinator, 'w1')]
  await deploy('1.1.0')
  await succeeded(coordinator, 'ledger')
  await send(coordinator, 'POST', '/api/deployments/ledger/restart')
  await succeeded(coordinator, 'ledger')
  await deploy('1.2.0', "throw new Error('the book is not the one I know')")
  assert.equal((await ended(coordinator, 'ledger')).state, 'rolled-back')
  await callMethod(coordinator, { method: 'ledger/tell', node: 'worker', timeoutMs: 15_000 })
  over.abort()
  await Promise.all(callers)
  assert.deepEqual([...answers.keys()].sort(), ['1.0.0', '1.1.0'])

  const second = { port: await freePort(), coordinator_addresses: [`127.0.0.1:${port}`], ...common }
  await startNode(t, home.config('w2', second)).ready()
  await seenAlive(coordinator, 'w2')
  answers.clear()
  const moved = new AbortController()
  const keepCallingOn = async (api: NodeApi): Promise<void> => {
    while (!moved.signal.aborted) {
      const answer = await callMethod(api, { method: 'ledger/tell', node: 'worker', timeoutMs: 15_000 }).catch(String)
      answers.set(String(answer), (answers.get(String(answer)) ?? 0) + 1)
    }
  }
  const others = [keepCallingOn(worker), keepCallingOn(coordinator)]
  for (const to of ['w2', 'w1']) {
    await send(coordinator, 'POST', '/api/deployments/ledger/move', { to })
    await eventually(
      async () =>
        (await statusOf(coordinator, 'ledger')).instances.map(({ node_id: node, state }) => `${node} ${state}`),
      (instances) => instances.join() === `${to} running`,
    )
  }
  moved.abort()
  await Promise.all(others)
  assert.deepEqual([...answers.keys()], ['1.1.0'])
})
