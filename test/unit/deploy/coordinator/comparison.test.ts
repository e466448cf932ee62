import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { withoutValues } from '../../../../src/access/projects/project-requests.ts'
import type { ProjectRequest } from '../../../../src/deploy/contract/project.ts'
import { questionsOf } from '../../../../src/pushes/plan/questions.ts'
import { commitOf, ModelledShop } from './modelled-shop.ts'

const CALLER = { project: 'shop', rights: 'admin' } as const

/** Starts a project that has deployed the commits 1 and 2, with a backup in between. */
async function openShop(t: TestContext) {
  const shop = new ModelledShop()
  await shop.start()
  t.after(() => shop.cluster.stop())
  const { projects, secrets, serviceBackups } = shop.leader

  const finish = async (begun: Promise<unknown>) => {
    await shop.cluster.awaited(begun)
    await shop.settle()
  }
  const commit = (code: number, setting = 'same') => shop.requestFor({ code, name: 'web', setting })
  const apply = async (request: ProjectRequest) => finish((await shop.plan(request)).begin())
  const takenBack = async (request: ProjectRequest) => [
    ...new Set((await shop.plan(request)).rows?.flatMap((row) => row.takesBack ?? [])),
  ]

  await secrets.set('shop/key', 'postgres://app:one@db.example/shop', 'ada')
  await apply(commit(1))
  await finish(serviceBackups.changeAll({ names: ['shop-db'], set: { settings: { to: '/nas' } } }, 'ada'))
  await shop.backUp()
  await apply(commit(2))
  shop.releases.length = 0
  return { shop, projects, secrets, finish, commit, apply, takenBack }
}

test('a plan says when it takes back a commit, newer data or a rollback', async (t) => {
  const { projects, commit, apply, takenBack } = await openShop(t)
  assert.deepEqual(await takenBack(commit(3)), [])
  assert.deepEqual(await takenBack({ ...commit(3), lacksCommits: [commitOf(2)] }), [
    'The new code lacks the running commit 0000002',
  ])
  assert.deepEqual(await takenBack(commit(1)), [
    'Older code replaces 0000002',
    'The data may have been migrated by commit 0000002 of shop-web, which this older command may undo',
  ])

  const rollback = projects.rollbackRequest({ ...CALLER, actor: 'user' })
  assert.match((await takenBack(rollback)).join(), /migrated by commit 0000002 of shop-web, and stays as it is/)
  await apply(rollback)
  assert.deepEqual(await takenBack(commit(2)), ['New code ends the rollback to revision 1'])
  assert.deepEqual(await takenBack({ ...commit(1, 'edited'), kind: 'file' }), [])
})

test('a plan names an added host that loses its service', async (t) => {
  const { shop, commit, takenBack } = await openShop(t)
  shop.cluster.hosts.set('jobs.example', { host: 'jobs.example', service: 'shop-worker', settings: {} })
  const services = commit(2).services.filter(({ service }) => service !== 'shop-worker')

  assert.deepEqual(await takenBack({ ...commit(2), services, prune: true }), [
    'shop-worker is removed. Its data is kept',
    'jobs.example no longer reaches a service',
  ])
})

test('a restore offers the missing release command, and an unchanged deploy runs it once', async (t) => {
  const { shop, finish, commit, apply } = await openShop(t)
  const { operations } = shop.leader
  assert.match(
    JSON.stringify(operations.planRestore({ name: 'shop-db' }).comparison),
    /p2p migrate shop.*p2p rollback shop/,
  )
  await finish(operations.restore({ name: 'shop-db' }, 'ada'))

  await apply(commit(2))
  await apply(commit(2))
  assert.deepEqual(shop.releases, [{ code: 2, schema: 1 }])
})

test('a secret repeats the release command only for another database, and never after a rollback', async (t) => {
  const { shop, projects, secrets, finish, apply } = await openShop(t)
  await finish(secrets.set('shop/key', 'postgres://app:two@db.example/shop', 'ada'))
  assert.equal(shop.releases.length, 0)
  await finish(secrets.set('shop/key', 'postgres://app:two@other.example/shop', 'ada'))
  assert.equal(shop.releases.length, 1)

  await apply(projects.rollbackRequest({ ...CALLER, actor: 'user' }))
  await finish(secrets.set('shop/key', 'postgres://app:two@copy.example/shop', 'ada'))
  assert.equal(shop.releases.length, 1)
})

test('the rows for an agent or a viewer hold no value of a variable', async (t) => {
  const { shop, projects, commit } = await openShop(t)
  const plan = await shop.cluster.awaited(projects.plan(commit(3, 'confidential')))
  assert.match(JSON.stringify(plan.comparison), /confidential/)
  assert.doesNotMatch(JSON.stringify(withoutValues(plan).comparison), /confidential/)
})

test('a push that would remove an added host waits for approval', async (t) => {
  const { shop, commit } = await openShop(t)
  shop.cluster.hosts.set('jobs.example', { host: 'jobs.example', service: 'shop-worker', settings: {} })
  const services = commit(2).services.filter(({ service }) => service !== 'shop-worker')
  const questionsWith = async (approved: { service: string; message: string }[]) => {
    const { plan } = await shop.plan({ ...commit(2), services, prune: true, push: { approved, setsBackups: false } })
    return plan.services.flatMap(questionsOf)
  }

  const questions = await questionsWith([])
  assert.match(questions[0]?.message ?? '', /^jobs.example would be removed/)
  assert.deepEqual(await questionsWith(questions), [])
})

test('after a rollback, an edit of the stored file does not run the older version of a one-off job', async (t) => {
  const { shop, projects, commit, apply } = await openShop(t)
  const withJob = (code: number): ProjectRequest => {
    const request = {
      artifact: shop.cluster.upload('shop-job', `${code}.0.0`),
      count: 0,
      job: { kind: 'once', retries: 0 },
    } as const
    return { ...commit(code), services: [...commit(code).services, { service: 'shop-job', request }] }
  }
  for (const code of [3, 4]) await apply(withJob(code))
  await apply(projects.rollbackRequest({ ...CALLER, actor: 'user' }))

  await apply({ ...withJob(3), kind: 'file', push: { approved: [], setsBackups: false } })
  assert.equal(shop.leader.orchestrator.get('shop-job').deployment.version, '4.0.0')
})

test('an added host follows a renamed service even before the old one is pruned', async (t) => {
  const { shop, apply } = await openShop(t)
  shop.cluster.hosts.set('outlet.example', { host: 'outlet.example', service: 'shop-web', settings: {} })
  await apply(shop.requestFor({ code: 3, name: 'app', setting: 'same' }))
  assert.equal(shop.cluster.hosts.get('outlet.example')?.service, 'shop-app')
})
