import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import type { ProjectRequest } from '../../../src/deploy/contract/project.ts'
import { reviewPush } from '../../../src/pushes/coordinator/jobs/push-review.ts'
import type { Push } from '../../../src/pushes/plan/pushes.ts'
import { Cluster } from '../deploy/coordinator/cluster.ts'
import { NO_HOST_STEPS } from './support/stub-jobs.ts'

type Request = ProjectRequest['services'][number]['request']

async function start(t: TestContext) {
  const cluster = new Cluster()
  t.after(() => cluster.stop())
  await cluster.startCoordinator()
  await cluster.startWorker('w1')
  const { projects } = cluster.coordinator ?? assert.fail('no leader')
  /** Deploys shop-web, if the review allows that. */
  return async (version: string, own: Request, approved: Push['approved'] = []) => {
    const artifact = cluster.upload('shop-web', version)
    const services = [{ service: 'shop-web', request: { artifact, healthyMs: 0, ...own } }]
    const rights = { project: 'shop', services: projects.servicesOf('shop') }
    const request = { project: 'shop', services, rights, isComplete: true, prune: true }
    const { planned, findings, rejection } = await reviewPush(
      async (each) => ({ request: each, plan: await projects.plan(each), steps: NO_HOST_STEPS }),
      { request, approved, warnings: [], places: [] },
    )
    const isAccepted = rejection === undefined
    if (isAccepted) {
      await cluster.awaited(projects.deploy(planned.request, planned.steps, 'push'))
      await cluster.pass(3_000)
      assert.equal(projects.revisions('shop')[0]?.state, 'succeeded')
    }
    return { ...findings, isAccepted }
  }
}

const reading = (...read: string[]): Request => ({ granted: { net: false, childProcess: false, read, write: [] } })

test('a push may lower the version', async (t) => {
  const deploy = await start(t)
  for (const version of ['2.0.0', '1.0.0']) assert.ok((await deploy(version, {})).isAccepted)
})

test('an approval covers only what was asked', async (t) => {
  const deploy = await start(t)
  const { approval, questions } = await deploy('1.0.0', reading('/srv'))
  assert.deepEqual(approval, { approver: 'operator', reasons: ['shop-web: a push cannot grant read=/srv'] })
  const wider = await deploy('1.0.1', reading('/srv', '/etc'), questions)
  assert.deepEqual([wider.isAccepted, wider.approval?.reasons], [false, ['shop-web: a push cannot grant read=/etc']])
  assert.ok((await deploy('1.0.2', reading('/srv'), questions)).isAccepted)
})

test('nobody is asked to approve a push that would fail anyway', async (t) => {
  const { approval, missingSecrets } = await (await start(t))('1.0.0', {
    ...reading('/srv'),
    secrets: { key: 'shop/key' },
  })
  assert.deepEqual([approval, missingSecrets], [undefined, ['shop/key']])
})

test('a renamed volume waits for any operator of the project', async (t) => {
  const deploy = await start(t)
  await deploy('1.0.0', { volumes: { files: 'files' } })
  const renamed = { volumes: { files: 'media' } }
  const { isAccepted, approval, questions } = await deploy('1.0.1', renamed)
  assert.deepEqual([isAccepted, approval?.approver], [false, 'member'])
  assert.ok((await deploy('1.0.2', renamed, questions)).isAccepted)
})
