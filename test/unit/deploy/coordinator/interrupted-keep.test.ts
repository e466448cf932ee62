/* Cuts a machine at each step of `p2p data keep`, and then runs only what is printed. The node's files are simulated. */
import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { RpcError } from '../../../../src/base/errors.ts'
import type { OperationStatus } from '../../../../src/deploy/contract/operation.ts'
import { ClusterUnusedData } from '../../../../src/deploy/coordinator/cluster-unused-data.ts'
import { advisedCommands } from '../../../support/generated-projects.ts'
import { Shop } from './shop-file.ts'

const WEB = 'shop-web'
const UPLOADS = {
  service: WEB,
  key: '0000000a',
  generation: 1,
  startedMs: 0,
  items: [{ kind: 'uploads', path: '/app/uploads', folder: '/app/uploads' }],
  unlisted: 0,
  sizeBytes: 1,
  omissions: [],
}

/** Starts a service with uploads on w1. @returns also the folders of the volumes that have them */
async function startShop(t: TestContext): Promise<{ shop: Shop; filled: Set<string> }> {
  const shop = new Shop()
  const { cluster } = shop
  t.after(() => cluster.stop())
  cluster.writtenOn = (nodeId) => (nodeId === 'w1' ? [UPLOADS] : [])
  await shop.start()
  await cluster.killWorker('w2')
  await shop.deploy({ web: { isContainer: true } })
  await cluster.startWorker('w2', { engine: 'linux/amd64' })

  const filled = new Set<string>()
  const fill: ClusterUnusedData['fillVolumeOn'] = async (nodeId, { volume, isUndo }) => {
    await cluster.onCall('deploy_agent/fill_volume', nodeId)
    if (cluster.cut.has(nodeId)) throw new RpcError('P2P_RPC_NO_INSTANCE', `${nodeId} is not reached`)
    if (isUndo) filled.delete(volume.folder)
    else filled.add(volume.folder)
  }
  t.mock.method(ClusterUnusedData.prototype, 'fillVolumeOn', fill)
  return { shop, filled }
}

function keep(shop: Shop, from?: string): Promise<OperationStatus> {
  return shop.cluster.awaited(shop.leader.operations.keepData(WEB, from, 'ada'))
}

test('uploads reach their volume although a machine dies while they are being kept', async (t) => {
  let steps: OperationStatus['steps'] = []
  await t.test('it succeeds if nothing dies', async (own) => {
    const { shop } = await startShop(own)
    const operation = await keep(shop)
    assert.equal(await shop.ended(operation.id), 'succeeded')
    steps = operation.steps
  })

  for (const [index, { title }] of steps.entries()) {
    await t.test(`at the step "${title}"`, async (own) => {
      const { shop, filled } = await startShop(own)
      const { cluster, leader } = shop
      cluster.onCall = async () => {
        const step = leader.operations.list().find(({ kind }) => kind === 'keep')?.steps[index]
        if (cluster.cut.has('w1') || !step || step.state === 'waiting') return
        cluster.cut.add('w1')
        void cluster.killWorker('w1')
      }

      const { id } = await keep(shop)
      await shop.ended(id)
      cluster.onCall = async () => {}
      assert.ok(cluster.cut.delete('w1'))
      await cluster.startWorker('w1', { engine: 'linux/amd64' })

      const { message = '' } = leader.operations.get(id) ?? {}
      const retry = advisedCommands(message).find((words) => words[1] === 'keep')
      if (retry) await shop.ended((await keep(shop, retry.at(-1))).id)
      await cluster.pass(60_000)

      const { volumes = {} } = leader.orchestrator.get(WEB).deployment
      assert.deepEqual(Object.keys(cluster.running(WEB)), ['w1'], message)
      assert.deepEqual(
        Object.values(volumes).map(({ folder }) => filled.has(folder)),
        [true],
        message,
      )
    })
  }
})
