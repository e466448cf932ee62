import assert from 'node:assert/strict'
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { codeOf, RpcError } from '../../../../src/base/errors.ts'
import { encodeHeaders } from '../../../../src/data/directories/tar-format.ts'
import { createServiceData } from '../../../../src/data/index.ts'
import { systemFiles } from '../../../../src/platform/index.ts'
import { deploymentProblems } from '../../../../src/telemetry/problems/service-problems.ts'
import { fc } from '../../../support/fast-check.ts'
import { callMethod } from '../agent/node.ts'
import { Cluster } from './cluster.ts'

const ADA = 'person:ada'
const NODES = ['w1', 'w2', 'w3']

/** A cluster in which service `db` runs on w1 with the file `real`. */
async function start() {
  const cluster = new Cluster()
  cluster.scansDisks = true
  cluster.onHost = (_nodeId, host) => host.data.add('db')
  await cluster.startCoordinator()
  for (const nodeId of NODES) await cluster.startWorker(nodeId)
  const { orchestrator } = cluster
  const placement = { labels: { node: 'w1' } }
  await orchestrator.deploy({ service: 'db', artifact: cluster.upload('db', '1.0.0'), count: 1, placement }, ADA)
  await cluster.ended('db')
  const write = (directory: string, name: string): void => {
    mkdirSync(directory, { recursive: true })
    writeFileSync(join(directory, name), name)
  }
  write(cluster.dataOf('w1', 'db'), 'real')
  const settle = async (): Promise<void> => {
    for (let i = 0; i < 3 || orchestrator.list()[0]?.move; i++) {
      assert.ok(i < 200, JSON.stringify(orchestrator.list()))
      await cluster.pass(2_000)
    }
  }
  const copies = async () => (await orchestrator.unusedData.list()).copies
  return {
    cluster,
    orchestrator,
    write,
    settle,
    copies,
    /** Lets time pass until a restore has ended, because it waits for the nodes. */
    async restore(id = ''): Promise<void> {
      const restoring = orchestrator.unusedData.restore('db', id, ADA)
      const ended = restoring.then(
        () => true,
        () => true,
      )
      while (!(await Promise.race([ended, cluster.pass(1_000)])));
      return restoring
    },
    /** Describes each copy by its node, kind and files. */
    listed: async () => (await copies()).map((copy) => `${copy.node_id} ${copy.kind} ${readdirSync(copy.path).join()}`),
    alerts: () =>
      orchestrator
        .list()
        .flatMap((one) => deploymentProblems(one, 0))
        .filter(({ cause }) => cause === 'data-split')
        .map(({ title }) => title),
    /** Loses w1, starts the service on w2 with the file `new`, and brings w1 back. */
    async loseAndReturn(): Promise<void> {
      await cluster.killWorker('w1')
      await orchestrator.move('db', { to: 'w2', withoutData: true }, ADA)
      await settle()
      write(cluster.dataOf('w2', 'db'), 'new')
      await cluster.startWorker('w1')
      await settle()
    },
    [Symbol.asyncDispose]: () => cluster.stop(),
  }
}

test('raises an alert for the data of a machine that returns, until one set is restored and the other deleted', async () => {
  await using db = await start()
  const { orchestrator, cluster } = db
  await db.loseAndReturn()
  assert.deepEqual([db.alerts(), await db.listed()], [['db has a second set of data on w1'], ['w1 left-behind real']])
  const [real] = await db.copies()
  assert.equal(real?.size_bytes, 4)

  await db.restore(real.id)
  await db.settle()
  assert.deepEqual([Object.keys(cluster.running('db')), await db.listed()], [['w1'], ['w2 left-behind new']])
  await assert.rejects(orchestrator.unusedData.delete('db', real.id, ADA), /is the data that db is using/)
  await orchestrator.unusedData.delete('db', (await db.copies())[0]?.id ?? '', ADA)
  await db.settle()
  assert.deepEqual([db.alerts(), await db.listed(), readdirSync(cluster.dataOf('w1', 'db'))], [[], [], ['real']])
})

for (const fate of ['has stopped it', 'is lost']) {
  test(`starts with data restored on another node only once the old node ${fate}`, async () => {
    await using db = await start()
    const { orchestrator, cluster } = db
    await db.loseAndReturn()
    const { promise, resolve } = Promise.withResolvers<void>()
    const host = cluster.host('w2')
    const remove = host.remove.bind(host)
    host.remove = (name) => promise.then(() => remove(name))
    const restoring = orchestrator.unusedData.restore('db', (await db.copies())[0]?.id ?? '', ADA)
    await db.settle()
    assert.deepEqual(Object.keys(cluster.running('db')), ['w2'])
    assert.equal(orchestrator.get('db').hold?.reason, 'its data is being replaced')
    if (fate === 'is lost') cluster.members.set('w2', 'worker', { status: 'dead' })
    else resolve()
    for (let i = 0; i < 20; i++) await cluster.pass(2_000)
    await restoring
    const { instances, strays = [] } = orchestrator.get('db')
    resolve()
    assert.deepEqual(
      [instances.map(({ nodeId }) => nodeId), strays.map(({ nodeId }) => nodeId)],
      [['w1'], fate === 'is lost' ? ['w2'] : []],
    )
  })
}

test('leaves a lost node although a rollout is waiting for it', async () => {
  await using db = await start()
  const { orchestrator, cluster } = db
  await cluster.killWorker('w1')
  await orchestrator.deploy({ service: 'db', artifact: cluster.upload('db', '2.0.0') }, ADA)
  await orchestrator.move('db', { to: 'w2', withoutData: true }, ADA)
  assert.deepEqual([await cluster.ended('db'), cluster.running('db')], ['succeeded', { w2: '1 × 2.0.0' }])
})

test('replaces more data with less only when told to, says so, and can restore it', async () => {
  await using db = await start()
  const { orchestrator, cluster } = db
  await db.loseAndReturn()
  await assert.rejects(orchestrator.move('db', { to: 'w1' }, ADA), /w1 already has 4 B.* only 3 B.*p2p data restore/)
  const { warnings } = await orchestrator.move('db', { to: 'w1', replaceData: true }, ADA)
  assert.match(String(warnings), /w1 already has 4 B.*set aside/)
  await db.settle()
  assert.deepEqual([db.alerts(), await db.listed()], [[], ['w1 replaced real']])
  await orchestrator.unusedData.restore('db', (await db.copies())[0]?.id ?? '', ADA)
  assert.deepEqual([readdirSync(cluster.dataOf('w1', 'db')), await db.listed()], [['real'], ['w1 replaced new']])
})

test('protects the data of a stopped service, and lists that of a removed one', async () => {
  await using db = await start()
  const { orchestrator, cluster } = db
  const [own] = await createServiceData(
    { files: systemFiles },
    { directoryOf: () => cluster.dataOf('w1', 'db') },
  ).listUnused('db')
  const id = `w1-${own?.key}`
  await orchestrator.stop('db', ADA)
  await db.settle()
  assert.deepEqual([db.alerts(), await db.listed()], [[], []])
  await assert.rejects(orchestrator.unusedData.delete('db', id, ADA), /is the data that db is using/)
  const params = { service_name: 'db', id, is_pinned: false }
  const admin = { kind: 'person', name: 'ada', role: 'admin' } as const
  await assert.rejects(callMethod(cluster.agent('w1').service, 'delete_copy', params, admin), {
    code: 'P2P_RPC_ACCESS_DENIED',
  })
  await Promise.all([orchestrator.remove('db', ADA), db.settle()])
  assert.deepEqual(await db.listed(), ['w1 left-behind real'])
})

test('lists what an earlier release set aside, and names the nodes that do not answer', async () => {
  await using db = await start()
  const { cluster } = db
  for (const name of ['data-replaced', 'data-moving-5', 'data-moving-packed-5', 'data-arriving-5'])
    db.write(join(cluster.dataOf('w1', 'db'), '..', name), name)
  await cluster.killWorker('w2')
  cluster.onCall = async (method, to) => {
    if (to === 'w3' && method.endsWith('/list_copies')) throw new RpcError('P2P_RPC_DEADLINE_EXCEEDED', 'timed out')
  }
  assert.deepEqual((await db.listed()).sort(), ['w1 replaced data-replaced', 'w1 unfinished-move data-moving-5'])
  const { silent_nodes: silent } = await db.orchestrator.unusedData.list('db')
  assert.match(JSON.stringify(silent), /w2 is offline.*w3.*timed out/)
})

test("keeps the source's copy if the target is lost before that copy is deleted", async () => {
  await using db = await start()
  const { orchestrator, cluster } = db
  await orchestrator.move('db', { to: 'w2' }, ADA)
  while (orchestrator.get('db').move?.phase !== 'starting') await cluster.pass(100)
  await cluster.killWorker('w1')
  while (orchestrator.get('db').move?.state !== 'over') await cluster.pass(2_000)
  await cluster.reinstall('w2')
  await db.settle()
  await cluster.startWorker('w1')
  await db.settle()
  assert.deepEqual(
    [db.alerts(), await db.listed()],
    [['db has a second set of data on w1'], ['w1 unfinished-move real']],
  )
})

test('keeps and lists all data that was not deleted, after any moves, imports, restores, losses and returns', async () => {
  const step = fc.record({
    action: fc.constantFrom('move', 'move', 'move', 'abandon', 'import', 'restore', 'delete', 'lose', 'return'),
    pick: fc.nat(),
    passMs: fc.constantFrom(0, 500, 3_000, 20_000, 60_000),
  })
  const property = fc.asyncProperty(fc.array(step, { minLength: 8, maxLength: 20 }), async (steps) => {
    await using db = await start()
    const { cluster, orchestrator } = db
    const expected = new Set(['real'])
    const isUp = (nodeId: string): boolean => cluster.workers.get(nodeId)?.agent !== undefined
    const act = async ({ action, pick }: (typeof steps)[number], version: string): Promise<unknown> => {
      const node = NODES[pick % NODES.length] as string
      if (action === 'move') return orchestrator.move('db', { to: node, replaceData: true }, ADA)
      if (action === 'abandon') return orchestrator.move('db', { to: node, withoutData: true }, ADA)
      if (action === 'lose') return isUp(node) && cluster.killWorker(node)
      if (action === 'return') return isUp(node) || cluster.startWorker(node)
      if (action === 'import') {
        const [home] = Object.keys(cluster.running('db'))
        if (home === undefined || orchestrator.get('db').move) return undefined
        const data = createServiceData({ files: systemFiles }, { directoryOf: () => cluster.dataOf(home, 'db') })
        const incoming = await data.beginImport('db')
        const header = encodeHeaders({ type: '0', path: version, target: '', mode: 0o600, sizeBytes: 0, modifiedMs: 0 })
        await incoming.unpack(Readable.from([header, Buffer.alloc(1_024)]), 0)
        await incoming.commit()
        return expected.add(version)
      }
      const copies = (await db.copies()).sort((a, b) => a.path.localeCompare(b.path))
      const copy = copies[pick % copies.length]
      if (!copy) return undefined
      const names = readdirSync(copy.path)
      await (action === 'restore' ? db.restore(copy.id) : orchestrator.unusedData.delete('db', copy.id, ADA))
      return action === 'delete' && names.map((name) => expected.delete(name))
    }
    for (const [i, each] of steps.entries()) {
      await act(each, `imported-${i}`).catch((error: unknown) => {
        if (codeOf(error) !== 'P2P_DEPLOY_REFUSED' && codeOf(error) !== 'P2P_DEPLOY_BUSY') throw error
      })
      for (let ms = 0; ms <= each.passMs; ms += Math.max(500, each.passMs / 5))
        await cluster.pass(ms && Math.max(500, each.passMs / 5))
      for (const nodeId of Object.keys(cluster.running('db'))) {
        db.write(cluster.dataOf(nodeId, 'db'), `written-${i}`)
        expected.add(`written-${i}`)
      }
    }
    for (const nodeId of NODES) if (!isUp(nodeId)) await cluster.startWorker(nodeId)
    await db.settle()
    const inUse = Object.keys(cluster.running('db')).map((nodeId) => cluster.dataOf(nodeId, 'db'))
    const directories = [...inUse.filter(existsSync), ...(await db.copies()).map(({ path }) => path)]
    const found = new Set(directories.flatMap((directory) => readdirSync(directory)))
    assert.deepEqual([...expected.difference(found)], [])
  })
  await fc.assert(property, { numRuns: Number(process.env['P2P_TEST_RUNS'] ?? 20), endOnFailure: true })
})
