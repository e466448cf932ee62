/* Opens a project as 3.14 and 3.15 have stored it: without a history of its data, and without kinds of revision. */
import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { jsonValue, parseJsonValue, type StoreWrite } from '../../../../src/base/store/control-store.ts'
import type { ProjectRequest } from '../../../../src/deploy/contract/project.ts'
import type { Revision } from '../../../../src/deploy/coordinator/projects/project-store.ts'
import { revisionKinds } from '../../../../src/node/migrations/cluster/0009-revision-kinds.ts'
import { commitOf, ModelledShop } from '../../deploy/coordinator/modelled-shop.ts'

const CALLER = { project: 'shop', rights: 'admin' } as const

async function apply(shop: ModelledShop, request: ProjectRequest): Promise<void> {
  const { begin } = await shop.plan(request)
  await shop.cluster.awaited(begin())
  await shop.settle()
}

function rollBack(shop: ModelledShop, revision?: number): Promise<void> {
  return apply(shop, shop.leader.projects.rollbackRequest({ ...CALLER, actor: 'user', revision }))
}

async function setVariable(shop: ModelledShop, value: string): Promise<void> {
  const edit = { ...CALLER, variables: [{ name: 'VARIABLE', value }], authorise: () => {}, dryRun: false }
  await shop.cluster.awaited(shop.leader.projects.variables.change(edit, 'ada'))
  await shop.settle()
}

/** Deploys two versions, each of which migrates the data. */
async function startShop(t: TestContext): Promise<ModelledShop> {
  const shop = new ModelledShop()
  t.after(() => shop.cluster.stop())
  await shop.start()
  await shop.leader.secrets.set('shop/key', 'first', 'ada')

  for (const code of [1, 2]) await apply(shop, shop.requestFor({ code, name: 'web', setting: '' }))
  return shop
}

/** Removes what the earlier releases did not store, and starts a coordinator on the rest. */
async function upgrade(shop: ModelledShop, edit = (revision: Omit<Revision, 'kind'>) => revision): Promise<void> {
  const { store } = shop.cluster.vault
  const histories = await store.range('deploy/data-history/')
  const revisions = await store.range('deploy/revision/')
  assert.ok(histories.length > 0 && revisions.length > 0)

  const operations = histories.map(({ key }): StoreWrite => ({ type: 'delete', key }))
  for (const { key, value } of revisions) {
    const { kind: _kind, replaced: _replaced, ...revision } = parseJsonValue(value) as Revision
    const deployments = revision.deployments.map(({ code: _code, ...deployment }) => deployment)
    operations.push({ type: 'put', key, value: jsonValue(edit({ ...revision, deployments })) })
  }
  await store.transact({ operations })

  await revisionKinds({ store }).apply(new AbortController().signal)
  await shop.cluster.killCoordinator()
  await shop.cluster.startCoordinator()
  await shop.settle()
  shop.releases.length = 0
}

test('a project of an earlier release keeps its history', async (t) => {
  const shop = await startShop(t)
  await rollBack(shop)
  await upgrade(shop)

  const history = shop.leader.projects
    .revisions('shop')
    .map(({ number, kind, state, source, isRunning }) => [number, kind, state, source?.commit, isRunning])
  assert.deepEqual(history, [
    [3, 'rollback', 'succeeded', commitOf(1), true],
    [2, 'deploy', 'succeeded', commitOf(2), false],
    [1, 'deploy', 'succeeded', commitOf(1), false],
  ])
})

test("after an earlier release's rollback, a variable runs no command until the newer code is back", async (t) => {
  const shop = await startShop(t)
  await rollBack(shop)
  await upgrade(shop)

  await setVariable(shop, 'a')
  assert.partialDeepStrictEqual(shop.observe(), { web: { code: 1 }, workerCode: 1, variable: 'a', schema: 2 })
  assert.deepEqual(shop.releases, [])

  await rollBack(shop, 2)
  await setVariable(shop, 'b')
  assert.partialDeepStrictEqual(shop.observe(), { web: { code: 2 }, workerCode: 2, variable: 'b', schema: 2 })
  assert.deepEqual(shop.releases, [{ code: 2, schema: 2 }])
})

test("a variable repeats the command of an earlier release's deploy, but not after a rollback", async (t) => {
  const shop = await startShop(t)
  await upgrade(shop)

  await setVariable(shop, 'a')
  assert.deepEqual(shop.releases.splice(0), [{ code: 2, schema: 2 }])

  await rollBack(shop)
  await setVariable(shop, 'b')
  assert.partialDeepStrictEqual(shop.observe(), { web: { code: 1 }, workerCode: 1, variable: 'b', schema: 2 })
  assert.deepEqual(shop.releases, [])
})

test('an older command that failed under an earlier release is not repeated', async (t) => {
  const shop = await startShop(t)
  await rollBack(shop)
  await setVariable(shop, 'a')
  // Those releases ran the command for this variable, and the migration tool rejected the newer data.
  await upgrade(shop, (revision) =>
    revision.variables ? { ...revision, state: 'failed', releasedAtMs: revision.atMs } : revision,
  )

  await setVariable(shop, 'b')
  assert.deepEqual(shop.releases, [])
  assert.partialDeepStrictEqual(shop.observe(), { web: { code: 1 }, variable: 'b', schema: 2 })
})
