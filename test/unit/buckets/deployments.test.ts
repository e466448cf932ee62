import assert from 'node:assert/strict'
import { test } from 'node:test'
import { GARAGE_LABEL } from '../../../src/base/services/buckets.ts'
import type { ServiceBucket } from '../../../src/buckets/contract/bucket-schemas.ts'
import { bucketDeployments } from '../../../src/buckets/coordinator/bucket-deployments.ts'
import type { DeploymentChange } from '../../../src/deploy/coordinator/deployment-features.ts'
import { NO_CHANGE } from '../../../src/deploy/coordinator/projects/plan-service.ts'
import { instancesOf } from '../../../src/deploy/plan/project-use.ts'
import { questionsOf } from '../../../src/pushes/plan/questions.ts'
import { Cluster } from '../deploy/coordinator/cluster.ts'
import { deployment } from '../deploy/plan/fixture.ts'
import { withoutPreviewBuckets } from '../../../src/backups/coordinator/cluster-restores.ts'

const PRIVATE: ServiceBucket = { access: 'private', form: 'program' }

/** Deploys a service over the data that a removed private bucket has left. */
function overPrivateData(bucket: ServiceBucket | undefined): DeploymentChange {
  const directories = [{ directory: 'shop', bucket: PRIVATE, place: { nodeId: 'w1' } }]
  return { deployment: deployment({ bucket }), directories, nodes: [] } as unknown as DeploymentChange
}

test('"auto" gives a bucket three copies once three nodes have Garage, and each counts towards the limits', async (t) => {
  const cluster = new Cluster()
  t.after(() => cluster.stop())
  await cluster.startCoordinator()
  const request = {
    service: 'shop-files',
    labels: {},
    options: { access: PRIVATE.access },
    autoCopies: { services: [] },
  }
  const decide = () => cluster.coordinator?.bucketFormOf(request, 'shop')
  assert.throws(decide, /no node has a container engine or Garage 2/)

  for (const nodeId of ['w1', 'w2']) await cluster.startWorker(nodeId, { [GARAGE_LABEL]: 'true' })
  assert.match(decide()?.singleCopyReason ?? '', /fewer than 3/)

  await cluster.startWorker('w3', { [GARAGE_LABEL]: 'true' })
  assert.match(JSON.stringify(decide()), /"form":"program".*"copies":3/)
  assert.equal(instancesOf(deployment({ bucket: { ...PRIVATE, copies: 3 } }), []), 3)
})

test('a push waits for approval before it publishes objects, even those of a removed bucket', () => {
  const { confirmations } = bucketDeployments.check?.(overPrivateData({ ...PRIVATE, access: 'public' }), false) ?? {}
  const [question] = questionsOf({ ...NO_CHANGE, service: 'shop', confirmations })
  assert.match(question?.message ?? '', /anyone can read its objects/)
})

test('the data of a bucket is refused to another form and to another kind of service', () => {
  const problemOf = (bucket?: ServiceBucket): string => bucketDeployments.dataProblem?.(overPrivateData(bucket)) ?? ''
  assert.equal(problemOf(PRIVATE), '')
  assert.match(problemOf({ ...PRIVATE, form: 'container' }), /would start empty/)
  assert.match(problemOf(), /Keep "bucket"/)
})

test("a preview's seed leaves out buckets, but a restore into staging does not", () => {
  const services = { db: {}, files: { bucket: PRIVATE }, preview: { callsOnly: [] }, staging: {} }
  const directories = new Map(Object.entries(services).map(([name, fields]) => [name, { deployment: fields }]))
  const sourcesFor = (target: string) =>
    withoutPreviewBuckets({ directories } as never, ['db', 'files'], 'shop', [target])
  assert.deepEqual([sourcesFor('preview'), sourcesFor('staging')], [['db'], ['db', 'files']])
})
