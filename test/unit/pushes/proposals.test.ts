import assert from 'node:assert/strict'
import { test } from 'node:test'
import { DAY_MS } from '../../../src/base/time.ts'
import type { ProjectRequest } from '../../../src/deploy/contract/project.ts'
import type { Revision } from '../../../src/deploy/coordinator/projects/project-store.ts'
import type { PreviewStatus } from '../../../src/pushes/contract/previews.ts'
import { StoredProposals } from '../../../src/pushes/coordinator/stored-proposals.ts'
import { SimulatedClock, SimulatedRandom } from '../../../src/testing/index.ts'
import { MemoryStore } from '../../support/memory-store.ts'

function setUp() {
  const preview = {
    project: 'shop',
    name: 'try',
    runsAs: 'shop-preview-try',
    by: 'person:a',
    deployedAtMs: 1,
  } as PreviewStatus
  const previewed = {
    deployments: [{ service: 'shop-preview-try-web', artifact: 'cart for try' }],
  } as unknown as Revision
  const needs = {
    clock: new SimulatedClock(),
    random: new SimulatedRandom(1),
    store: new MemoryStore(),
    projects: { revisions: () => [], servicesOf: () => [] },
    previews: { list: () => [preview] },
    records: { revisions: () => [previewed] },
    artifacts: { get: (digest: string) => ({ contentsId: digest.replace(/ for .*/, '') }) },
    orchestrator: { list: () => [] },
  }
  const proposals = new StoredProposals(needs)
  const requestOf = (artifact: string): ProjectRequest => ({
    project: 'shop',
    rights: { services: [], project: 'shop' },
    services: [{ service: 'shop-web', request: { artifact } }],
  })
  const service = {
    service: 'shop-web',
    toVersion: '1.0.0',
    changes: [{ path: 'artifact' }],
    nodes: [],
    incompatible: [],
  }
  const remarks = { warnings: [], refusals: [] }
  const planned = async () => ({
    plan: { project: 'shop', services: [{ ...service, ...remarks }], unlisted: [], ...remarks },
  })
  const propose = async (by: string, artifact: string) =>
    (await proposals.propose({ deploy: requestOf(artifact) }, requestOf(artifact), by, planned)) ??
    assert.fail('no proposal')
  return { needs, preview, proposals, propose, requestOf, planned }
}

test('a proposal keeps its bundles, also for the next leader, until it is replaced, decided or expired', async () => {
  const { needs, proposals, propose } = setUp()
  await propose('person:a', 'replaced')
  await propose('person:a', 'kept')
  await proposals.remove((await propose('person:b', 'rejected')).id)
  const next = new StoredProposals(needs)
  await next.load()
  assert.deepEqual(next.bundles(), ['kept'])
  const id = next.list()[0]?.id ?? ''
  assert.throws(() => next.get('blog', id), { code: 'P2P_DEPLOY_UNKNOWN_PROPOSAL' })
  await needs.clock.run(7 * DAY_MS)
  assert.deepEqual(next.bundles(), [])
  assert.throws(() => next.get('shop', id), { code: 'P2P_DEPLOY_UNKNOWN_PROPOSAL' })
})

test('a project has at most ten proposals, even if they arrive together', async () => {
  const { proposals, propose } = setUp()
  await Promise.allSettled(Array.from({ length: 100 }, (_, index) => propose(`person:${index}`, 'bundle')))
  assert.equal(proposals.list().length, 10)
  await assert.rejects(propose('person:late', 'bundle'), { code: 'P2P_DEPLOY_REFUSED' })
  await propose('person:0', 'a replacement')
})

test('an approval covers only the proposed bundles', async () => {
  const { proposals, propose, requestOf, planned } = setUp()
  const proposal = await propose('person:a', 'seen')
  await proposals.confirm(proposal, () => requestOf('seen'), planned)
  await assert.rejects(
    proposals.confirm(proposal, () => requestOf('other'), planned),
    { code: 'P2P_DEPLOY_STALE_PROPOSAL' },
  )
})

test('a proposal shows a preview only while that has the same code', async () => {
  const { proposals, propose, preview } = setUp()
  assert.equal((await propose('person:a', 'search for shop')).preview, undefined)
  assert.equal((await propose('person:a', 'cart for shop')).preview?.name, 'try')

  preview.deployedAtMs++
  assert.equal(proposals.list()[0]?.preview, undefined)
})
