import assert from 'node:assert/strict'
import { test } from 'node:test'
import { serverLabels } from '../../../../src/base/services/databases.ts'
import { singleCopyReason } from '../../../../src/databases/coordinator/auto-copies.ts'
import { copiesRemarks } from '../../../../src/databases/coordinator/copies-checks.ts'
import { standbyNodes } from '../../../../src/databases/plan/standby-nodes.ts'
import { place } from '../../../../src/deploy/plan/place.ts'
import { fc } from '../../../support/fast-check.ts'
import { deployment, node } from '../../deploy/plan/fixture.ts'
import { CopiedShop, DB } from './copied-shop.ts'

const DATABASE = { kind: 'postgres', version: '15', form: 'program' } as const
const SERVICES = [{ service: DB, count: 3, memoryMb: 1_000, cpus: 0 }]
const REQUEST = { ...DATABASE, service: DB, labels: {}, autoCopies: { services: SERVICES } }

/** Returns the number of copies, or why there is one. */
function decide(shop: CopiedShop, more: object = {}): string {
  const options = { name: 'app', portName: 'sql', isAdopted: false, hasOwnImage: false, memoryMb: 0, settings: [] }
  const chosen = shop.leader.databases.formOf({ ...REQUEST, options, ...more }, 'shop')
  return /"copies":(\d)/.exec(JSON.stringify(chosen.manifest))?.[1] ?? chosen.singleCopyReason ?? ''
}

test('"auto" adds copies once a third node can hold one, and never takes them away', async (t) => {
  const shop = await CopiedShop.create(t, 2)
  const inStaging = { autoCopies: { services: SERVICES, obstacle: 'it is staging' } }
  assert.match(decide(shop), /fewer than 3 online nodes/)
  await shop.deploy({ db: { database: 'postgres' } })

  await shop.startWorker()
  assert.deepEqual([decide(shop), decide(shop, inStaging)], ['3', 'it is staging'])
  assert.match(decide(shop, { version: '16' }), /version is changing/)
  assert.match(decide(shop, { kind: 'mariadb' }), /cannot have more/)

  const file = { db: { database: 'postgres', copies: 3 } } as const
  const plan = await shop.cluster.awaited(shop.leader.projects.plan(shop.request(file)))
  assert.match(JSON.stringify(plan), /Cost: each copy needs .* restarts the database once/)
  await shop.deploy(file)
  for (const nodeId of ['w2', 'w3']) await shop.cluster.killWorker(nodeId)
  assert.deepEqual([decide(shop), decide(shop, inStaging)], ['3', '3'])
})

test('"auto" leaves room within the limits for the other services of the file', async (t) => {
  const shop = await CopiedShop.create(t)
  await shop.deploy({ db: { database: 'postgres' } })
  await shop.cluster.awaited(shop.leader.projects.limits.change('shop', { instances: 4 }, 'ada'))
  const withWeb = (count: number): string =>
    decide(shop, { autoCopies: { services: [...SERVICES, { service: 'shop-web', count, memoryMb: 0, cpus: 0 }] } })

  assert.deepEqual([withWeb(1), withWeb(2)], ['3', '3 would exceed the limits of its project'])
})

test('"auto" chooses three copies on healthy clusters, and never where they would be refused', () => {
  const labels = serverLabels(['postgres:15'])
  const healthy = { labels, platform: 'linux-x64' }
  const flaws = fc.constantFrom(
    { status: 'dead' },
    { isDraining: true },
    { platform: 'linux-arm64' },
    { labels: {} },
    { capacity: { cpus: 1, memoryBytes: 2 ** 20 } },
  )
  const database = deployment({
    service: DB,
    database: { ...DATABASE, copies: 3 },
    placement: { labels },
    reserve: { memoryMb: 1_000, cpus: 0 },
  })

  const property = fc.property(fc.array(fc.oneof(fc.constant(undefined), flaws), { maxLength: 6 }), (all) => {
    const nodes = all.map((flaw, index) => node(`n${index}`, { ...healthy, ...flaw }))
    const reason = singleCopyReason(REQUEST, { plans: [], nodes, fitsLimits: true })
    if (reason !== undefined) return all.length < 3 || all.some(Boolean)

    const [nodeId = ''] = place({ deployments: [database], nodes, placed: [] }).services[0]?.nodes.keys() ?? []
    const placed = [{ nodeId, from: 0, to: 1, replaces: false }]
    return nodeId !== '' && copiesRemarks(database, placed, { plans: [], nodes }).refusals.length === 0
  })
  fc.assert(property, { numRuns: 500 })
})

test('"auto" gives one copy if too few disks have room for the data, and prefers the disks that have', () => {
  const labels = serverLabels(['postgres:15'])
  const nodesWith = (...gigabytes: number[]) =>
    gigabytes.map((free, index) => node(`n${index}`, { labels, freeDiskBytes: free * 2 ** 30 }))
  const reason = (dataBytes: number | undefined, ...gigabytes: number[]) =>
    singleCopyReason(REQUEST, { plans: [], nodes: nodesWith(...gigabytes), fitsLimits: true, dataBytes })

  assert.equal(reason(undefined, 10, 10, 1), undefined)
  assert.match(reason(undefined, 10, 10, 0.1) ?? '', /free disk space, and there is less on n2/)
  assert.match(reason(2 ** 30, 10, 10, 1) ?? '', /free disk space, and there is less on n2/)
  assert.equal(reason(2 ** 30, 10, 10, 1, 10), undefined)

  const cluster = { plans: [], nodes: nodesWith(10, 0.1, 10, 10) }
  assert.deepEqual(standbyNodes(deployment({ service: DB }), ['n0'], cluster), ['n2', 'n3', 'n1'])
})
