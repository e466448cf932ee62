/* Runs the planner against a model of Garage, in which a write reaches only the two copies that must confirm it. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type BucketReport, copyOn, dutyOf, layoutFor } from '../../../src/buckets/contract/layout.ts'
import { bucketStatus } from '../../../src/buckets/coordinator/bucket-status.ts'
import { withBuckets } from '../../../src/buckets/plan/step-layout.ts'
import { REPLICATION_PLANNER } from '../../../src/databases/plan/replicated-plan.ts'
import type { PlanReport } from '../../../src/deploy/model.ts'
import {
  changeTo,
  deploymentOf,
  indexPlans,
  type PlanNode,
  reconcile,
  recoveredPlan,
} from '../../../src/deploy/plan/index.ts'
import { changedRecords, recordWithout } from '../../../src/deploy/plan/volume-directories.ts'
import { bucketProblems } from '../../../src/telemetry/problems/bucket-problems.ts'
import type { DeployedService } from '../../../src/telemetry/timeline/deployment-events.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import { pick } from '../../support/generated-projects.ts'
import { SEED } from '../../support/seed.ts'
import { deployment, nodes } from '../deploy/plan/fixture.ts'

const PLANNER = withBuckets(REPLICATION_PLANNER)
const LONG_MS = 3_600_000

interface Disk {
  serverId: string
  duty: string
  objects: Set<number>
  sentTo: string[]
}

function bucket(generation: number, copies: 3 | undefined) {
  const settings = { access: 'private', form: 'program', copies } as const
  return deployment({ service: 'files', project: 'shop', generation, processGeneration: 1, bucket: settings })
}

class Cluster {
  plan = changeTo(undefined, bucket(1, 3), 0)
  readonly nodes: PlanNode[]
  readonly disks = new Map<string, Disk>()
  readonly confirmed = new Set<number>()
  /** What the servers report differently from the model. */
  readonly overrides = new Map<string, Partial<BucketReport>>()
  readonly #random: SimulatedRandom
  #wallMs = 0

  constructor(count: number, random = new SimulatedRandom(SEED)) {
    this.nodes = nodes(count, { platform: 'linux-x64' })
    this.#random = random
    this.run()
  }

  get copies(): [string, string, string] {
    return this.plan.nodes.map(({ nodeId }) => nodeId) as [string, string, string]
  }

  get status() {
    const reports = this.#reports()
    return bucketStatus({
      plan: this.plan,
      placement: { wanted: 3, problems: [] },
      reports,
      reportOf: (nodeId) => reports.get(nodeId)?.assignments[0],
      isOnline: (nodeId) => reports.has(nodeId),
      bestSourceText: () => 'Restore the backup',
    })
  }

  set(nodeId: string, status: PlanNode['status'], awayForMs = 0): this {
    Object.assign(this.nodes.find((node) => node.nodeId === nodeId) as PlanNode, { status, awayForMs })
    return this
  }

  want(copies: 3 | undefined): this {
    this.plan = changeTo(this.plan, bucket(this.plan.rollout.to + 1, copies), this.#wallMs)
    return this
  }

  run(passes = 40): this {
    for (let i = 0; i < passes; i++) {
      this.#wallMs += 1_000
      for (const nodeId of this.#running()) this.#prepare(nodeId)
      for (const nodeId of this.#running()) this.#sendIndex(nodeId)
      for (const nodeId of this.#running()) if (this.#serves(nodeId)) this.#readAndWrite(nodeId)

      const input = { replication: PLANNER, elapsedMs: 1_000, wallMs: this.#wallMs, services: new Map() }
      const { plans } = reconcile({ ...input, nodes: this.nodes, reports: this.#reports(), plans: [this.plan] })
      this.plan = JSON.parse(JSON.stringify(plans[0]))
    }
    return this
  }

  #running(): string[] {
    return this.copies.filter((id) => this.nodes.some(({ nodeId, status }) => nodeId === id && status === 'alive'))
  }

  #disk(nodeId: string): Disk {
    return this.disks.get(nodeId) as Disk
  }

  #prepare(nodeId: string): void {
    const duty = dutyOf(this.plan.bucketLayout, nodeId)
    const disk = this.disks.get(nodeId)
    if (disk?.duty === duty) return

    const own = copyOn(this.plan.bucketLayout, nodeId)
    const isKept = disk && (!own || own.serverId !== undefined)
    const data = isKept ? disk : { serverId: `${nodeId} ${this.#wallMs}`, objects: new Set<number>() }
    this.disks.set(nodeId, { ...data, duty, sentTo: [] })
  }

  #peers(nodeId: string): Disk[] {
    const layout = this.plan.bucketLayout
    const known = this.#running().filter((id) => copyOn(layout, id)?.serverId === this.disks.get(id)?.serverId)
    if (layout?.phase === 'starting' || !known.includes(nodeId)) return []
    return known.flatMap((id) => (id === nodeId ? [] : (this.disks.get(id) ?? [])))
  }

  #sendIndex(nodeId: string): void {
    const disk = this.#disk(nodeId)
    const peers = this.#peers(nodeId)
    disk.sentTo = disk.sentTo.filter((id) => peers.some(({ serverId }) => serverId === id))
    if (disk.sentTo.length === peers.length || this.#random.float() < 0.3) return
    if (!copyOn(this.plan.bucketLayout, nodeId)?.isComplete) return

    for (const peer of peers) peer.objects = peer.objects.union(disk.objects)
    disk.sentTo = peers.map(({ serverId }) => serverId)
  }

  #serves(nodeId: string): boolean {
    const layout = layoutFor(this.plan.bucketLayout, nodeId)
    if (!layout) return true
    return layout.phase === 'joined' && copyOn(layout, nodeId)?.isComplete === true && this.#readable(nodeId).length > 0
  }

  /** Until a replacement is filled, Garage reads from the earlier servers. */
  #readable(nodeId: string): Disk[] {
    const { copies = [] } = this.plan.bucketLayout ?? {}
    const replacements = copies.flatMap((copy) => (copy.dataId > 0 && !copy.isComplete ? copy.serverId : []))
    return this.#peers(nodeId).filter(({ serverId }) => !replacements.includes(serverId))
  }

  #readAndWrite(nodeId: string): void {
    const peers = this.#readable(nodeId)
    const own = this.#disk(nodeId)
    const other = peers.length > 0 ? pick(this.#random, peers) : own
    const missing = this.confirmed.difference(own.objects).difference(other.objects)
    assert.equal(missing.size, 0, `${nodeId} lacks objects under ${JSON.stringify(this.plan.bucketLayout)}`)

    const number = this.confirmed.size
    for (const objects of [own.objects, other.objects, this.confirmed]) objects.add(number)
  }

  #reports(): Map<string, PlanReport> {
    const { assignments } = indexPlans([this.plan])
    const reports = new Map<string, PlanReport>()
    for (const { nodeId } of this.nodes.filter(({ status }) => status === 'alive')) {
      const own = (assignments.get(nodeId) ?? []).map(({ service, generation, deployment: { processGeneration } }) => ({
        service,
        generation,
        hasArtifact: true,
        hasData: true,
        instances: [
          { id: 'files#1', generation: processGeneration, state: 'running', health: 'healthy', restarts: 0 } as const,
        ],
        bucket: this.#serverReport(nodeId),
      }))
      reports.set(nodeId, { nodeId, revision: 1, assignments: own })
    }
    return reports
  }

  #serverReport(nodeId: string): BucketReport | undefined {
    const disk = this.disks.get(nodeId)
    const hasBlocks = copyOn(this.plan.bucketLayout, nodeId)?.receives === 'blocks'
    return (
      disk && { ...disk, hasBlocks, isServing: this.#serves(nodeId), isStarting: false, ...this.overrides.get(nodeId) }
    )
  }
}

test('no read misses a confirmed object, wherever machines die while the copies change', () => {
  const random = new SimulatedRandom(SEED)
  const interrupted = new Set<string>()
  for (let round = 0; round < 20; round++) {
    const cluster = new Cluster(pick(random, [3, 4, 5]), random)
    for (let step = 0; step < 12; step++) {
      const wanted = cluster.plan.bucketLayout ? undefined : 3
      if (cluster.status.problem === undefined && !wanted && random.float() < 0.4)
        cluster.disks.delete(pick(random, cluster.copies))
      else cluster.want(wanted)
      cluster.run(1 + Math.floor(random.float() * 13))

      const { phase, copies = [] } = cluster.plan.bucketLayout ?? {}
      interrupted.add(phase === 'joined' && copies.some(({ receives }) => receives) ? 'filling' : (phase ?? 'alone'))
      const victims = [pick(random, cluster.copies), pick(random, cluster.copies)]
      for (const nodeId of victims) cluster.set(nodeId, 'dead', pick(random, [0, LONG_MS])).run(3)
      for (const nodeId of victims) cluster.set(nodeId, 'alive').run(6)
    }
    assert.equal(cluster.want(3).run().status.problem, undefined)
    assert.equal(cluster.want(undefined).run().copies.length, 1)
  }
  assert.deepEqual([...interrupted].sort(), ['alone', 'filling', 'joined', 'merging', 'starting'])
})

test('an offline copy is replaced only after a while, and is not recorded as the place of the data', () => {
  const cluster = new Cluster(4)
  const lost = cluster.plan.bucketLayout?.kept as string

  assert.equal(cluster.set(lost, 'dead', 60_000).run().status.problem?.kind, 'degraded')
  assert.ok(cluster.copies.includes(lost))
  const [record] = changedRecords(cluster.plan, () => undefined)
  assert.ok(record?.place && record.place.nodeId !== lost)

  assert.equal(cluster.set(lost, 'dead', LONG_MS).run().status.problem, undefined)
  assert.ok(!cluster.copies.includes(lost))
})

test('a bucket can be restarted while one of three machines is dead', () => {
  const cluster = new Cluster(3)
  cluster.set(cluster.copies[0], 'dead', LONG_MS).run()
  cluster.plan = changeTo(cluster.plan, { ...bucket(2, 3), processGeneration: 2 }, 0)

  assert.equal(cluster.run().plan.rollout.state, 'succeeded')
  assert.deepEqual(
    cluster.plan.nodes.map(({ generation }) => generation),
    [2, 2, 2],
  )
})

test('a removed bucket is forgotten only once no complete copy is known', () => {
  const { plan, copies } = new Cluster(3)
  const [a, b] = copies
  const record = { directory: 'files', project: 'shop', volumes: {}, place: { nodeId: a } }
  const removed = { ...record, bucketLayout: plan.bucketLayout }

  assert.equal(recordWithout(removed, 'another'), removed)
  assert.deepEqual(recordWithout(removed, b), record)
  assert.ok(copies.slice(1).includes(recordWithout(removed, a)?.place?.nodeId ?? ''))
  assert.equal(recordWithout(record, a), undefined)
})

test('two missing disks wait for a user, and count again if they come back', () => {
  const cluster = new Cluster(5)
  const [a, b, c] = cluster.copies
  const disks = new Map(cluster.disks)
  for (const nodeId of [a, b]) cluster.disks.delete(nodeId)

  assert.match(cluster.run().status.problem?.remedy ?? '', /p2p bucket recover files --accept-loss/)
  assert.match(cluster.set(c, 'dead').run().status.problem?.remedy ?? '', /Restore the backup/)

  for (const [nodeId, disk] of disks) cluster.disks.set(nodeId, disk)
  assert.equal(cluster.set(c, 'alive').run().status.problem, undefined)
})

test('new copies that cannot fetch a block are no outage, and the advice gives up nothing', () => {
  const cluster = new Cluster(3).want(undefined).run()
  const [first] = cluster.copies
  for (const { nodeId } of cluster.nodes)
    if (nodeId !== first) cluster.overrides.set(nodeId, { hasBlocks: false, failure: 'it could not fetch 5 blocks' })

  const { problem } = cluster.want(3).run().status
  assert.equal(problem?.kind, 'degraded')
  assert.doesNotMatch(problem.remedy, /bring back|recover/i)

  const usage = { objects: 1, sizeBytes: 1, isDiskFull: true }
  for (const nodeId of cluster.overrides.keys()) cluster.overrides.set(nodeId, { hasBlocks: false, usage })
  assert.equal(cluster.run().status.problem?.kind, 'down')
  assert.match(cluster.status.problem?.remedy ?? '', /^Fix the copy on \S+, or fix the copy on/)
})

test('only a copy that is behind the others is shown as copying', () => {
  const cluster = new Cluster(3)
  const [a, b, c] = cluster.copies
  const sends = (nodeId: string, ...receivers: string[]) =>
    cluster.overrides.set(nodeId, { sentTo: receivers.map((each) => cluster.disks.get(each)?.serverId ?? '') })
  const shown = () => [...cluster.status.copies.map(({ state }) => state), cluster.status.problem?.kind]

  for (const nodeId of [a, b, c]) sends(nodeId)
  assert.deepEqual(shown(), ['serving', 'serving', 'serving', 'changing'])
  sends(a, b)
  sends(b, a)
  assert.deepEqual(shown(), ['serving', 'serving', 'copying', 'changing'])
  sends(a, b, c)
  assert.deepEqual(shown(), ['serving', 'serving', 'serving', undefined])
})

test('missing objects are named as a problem of their own, while the copies serve', () => {
  const cluster = new Cluster(3)
  cluster.overrides.set(cluster.copies[1], { missing: { count: 7, keys: ['a.jpg', 'b\n.jpg'] } })

  const deployed = { deployment: deploymentOf(cluster.plan), bucket: cluster.status } as DeployedService
  assert.deepEqual(
    bucketProblems(deployed).map(({ title, detail }) => [title, detail]),
    [['Bucket files cannot read 7 of its objects', 'No copy has the contents of "a.jpg", "b\\n.jpg", and 5 more.']],
  )
})

test('a restored coordinator takes the layout from the nodes', () => {
  const cluster = new Cluster(4)
  const backup = cluster.plan
  cluster.set(cluster.copies[0], 'dead', LONG_MS).run()
  const { assignments } = indexPlans([cluster.plan])
  const known = [...assignments].map(([nodeId, own]) => ({ nodeId, isNewer: true, assignments: own }))

  for (const plan of [backup, undefined]) {
    const recovered = recoveredPlan('files', plan, known, 0, PLANNER)
    assert.deepEqual([recovered?.bucketLayout, recovered?.nodes], [cluster.plan.bucketLayout, cluster.plan.nodes])
  }
})
