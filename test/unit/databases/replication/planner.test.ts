import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Deployment } from '../../../../src/deploy/contract/deployment.ts'
import { type ReplicaReport, type Replication, standbyOn } from '../../../../src/databases/contract/replication.ts'
import { copiesRemarks } from '../../../../src/databases/coordinator/copies-checks.ts'
import { replicationStatus } from '../../../../src/databases/coordinator/replication-status.ts'
import type { PlanReport } from '../../../../src/deploy/model.ts'
import {
  changeTo,
  indexPlans,
  type PlanNode,
  reconcile,
  recoveredPlan,
  type ServicePlan,
} from '../../../../src/deploy/plan/index.ts'
import { LossPredictor } from '../../../../src/machines/plan/predict-loss.ts'
import { dataSource, standbyAdvice } from '../../../../src/databases/plan/data-source.ts'
import { copyNodes, REPLICATION_PLANNER } from '../../../../src/databases/plan/replicated-plan.ts'
import { deployment, node, nodes } from '../../deploy/plan/fixture.ts'

const SINGLE = { kind: 'postgres', version: '17', form: 'program' } as const
const PLATFORM = { platform: 'linux-x64' }

function database(fields: Partial<Deployment> = {}): Deployment {
  return deployment({ service: 'db', database: { ...SINGLE, copies: 3 }, ...fields })
}

/** Nodes that do what their plans say by the next pass. */
class Cluster {
  plan = changeTo(undefined, database(), 0)
  readonly nodes: PlanNode[]
  /** Each state of the copies that has occurred: `NODE:GENERATION`, beginning with the primary. */
  readonly history = new Set<string>()
  /** Other services that the planner sees. They never change. */
  earlierPlans: ServicePlan[] = []
  crashingGeneration = 0
  /** Overrides parts of the copies' reports, by node. */
  readonly reported: Record<string, Partial<ReplicaReport>> = {}
  backedUpMs: number | undefined
  #wallMs = 0

  constructor(count = 3) {
    this.nodes = nodes(count, { ...PLATFORM, role: 'coordinator' })
    this.run().history.clear()
  }

  get copies(): [string, string, string] {
    return copyNodes(this.plan.replication as Replication) as [string, string, string]
  }

  get status() {
    const reports = this.#reports()
    return replicationStatus(
      this.plan,
      (id) => reports.get(id)?.assignments[0],
      (id) => reports.has(id),
      () => standbyAdvice('db', dataSource(this.plan, { reports, isGivenUp: () => false, backupMs: undefined })),
    )
  }

  set(nodeId: string, fields: Partial<PlanNode>): this {
    Object.assign(this.nodes.find((each) => each.nodeId === nodeId) as PlanNode, { awayForMs: 0 }, fields)
    return this
  }

  change(fields: Partial<Deployment>): this {
    this.plan = changeTo(this.plan, database({ generation: this.plan.rollout.to + 1, ...fields }), this.#wallMs)
    return this.run()
  }

  run(seconds = 20): this {
    for (let i = 0; i < seconds; i++) {
      for (const each of this.nodes) each.awayForMs += 1_000
      const input = {
        replication: REPLICATION_PLANNER,
        elapsedMs: 1_000,
        wallMs: (this.#wallMs += 1_000),
        nodes: this.nodes,
        reports: this.#reports(),
        services: new Map(),
        backedUpMs: () => this.backedUpMs,
      }
      const { plans } = reconcile({ ...input, plans: [...this.earlierPlans, this.plan] })
      this.plan = JSON.parse(JSON.stringify(plans.at(-1))) as ServicePlan
      this.history.add(
        [...this.plan.nodes, ...(this.plan.replication?.standbys ?? [])]
          .map(({ nodeId, generation }) => `${nodeId}:${generation}`)
          .join(' '),
      )
    }
    return this
  }

  #reports(): Map<string, PlanReport> {
    const online = this.nodes.flatMap(({ nodeId, status }) => (status === 'alive' ? nodeId : []))
    const replicaOf = (replication: Replication, nodeId: string): Omit<ReplicaReport, 'revision'> => {
      const { phase, primary, change } = replication
      const streams = (id: string): boolean =>
        phase !== 'electing' && online.includes(primary.nodeId) && standbyOn(replication, id)?.state === 'following'
      if (nodeId !== primary.nodeId)
        return streams(nodeId) ? { state: 'streaming' } : { state: 'waiting', position: { timeline: 1, offset: 1 } }
      return change
        ? { state: 'stopped' }
        : {
            state: 'primary',
            standbys: online.filter(streams).map((id) => ({ nodeId: id, isCurrent: true, lagBytes: 0, lagMs: 0 })),
          }
    }
    const reportOf = (nodeId: string): PlanReport => ({
      nodeId,
      revision: 1,
      ...(this.plan.replication?.phase === 'suspended' && { unusedData: [{ service: 'db', kind: 'left-behind' }] }),
      assignments: (indexPlans([this.plan]).assignments.get(nodeId) ?? []).map(({ generation, replication }) => {
        const hasCrashed = generation === this.crashingGeneration
        const instance = {
          id: 'db#1',
          generation,
          state: hasCrashed ? 'backoff' : 'running',
          health: 'healthy',
          restarts: 0,
        } as const
        const replica = replication && {
          revision: replication.revision,
          ...(hasCrashed ? { state: 'down' as const } : replicaOf(replication, nodeId)),
          ...this.reported[nodeId],
        }
        return { service: 'db', generation, hasArtifact: true, hasData: true, instances: [instance], replica }
      }),
    })
    return new Map(online.map((nodeId) => [nodeId, reportOf(nodeId)]))
  }
}

test('a new setting reaches one standby at a time, and the primary only as a standby', () => {
  const cluster = new Cluster()
  const [a, b, c] = cluster.copies
  cluster.change({ artifact: 'b' })
  assert.deepEqual([...cluster.history], [`${a}:1 ${b}:2 ${c}:1`, `${a}:1 ${b}:2 ${c}:2`, `${b}:2 ${c}:2 ${a}:2`])
  assert.deepEqual(
    [cluster.plan.rollout.state, cluster.plan.data?.[0]?.nodeId, cluster.status?.failuresTolerated],
    ['succeeded', b, 1],
  )
})

test('a setting with which a standby does not start is rolled back before it reaches another copy', () => {
  const cluster = Object.assign(new Cluster(), { crashingGeneration: 2 })
  const [a, b, c] = cluster.copies
  cluster.change({ artifact: 'b' })
  assert.deepEqual([...cluster.history], [`${a}:1 ${b}:2 ${c}:1`, `${a}:1 ${b}:1 ${c}:1`])
  assert.equal(cluster.plan.rollout.state, 'rolled-back')
})

test('a new password causes no switchover', () => {
  const { plan } = new Cluster().change({ secretVersions: { password: 2 } })
  assert.deepEqual([plan.rollout.state, plan.replication?.lastChange], ['succeeded', undefined])
})

test('a deploy finishes although the primary or a standby has just died', () => {
  for (const index of [0, 1, 2] as const) {
    const cluster = new Cluster()
    cluster.set(cluster.copies[index], { status: 'dead' }).change({ artifact: 'b' }).run(60)
    assert.deepEqual([cluster.plan.rollout.state, cluster.status?.copies[0]?.state], ['succeeded', 'serving'])
  }
})

test('a restart of the node process causes no failover, and a shutdown does', () => {
  const cluster = new Cluster()
  const [a] = cluster.copies
  assert.equal(cluster.set(a, { status: 'left', isRestarting: true }).run().copies[0], a)
  assert.notEqual(cluster.set(a, { isRestarting: undefined }).run(3).copies[0], a)
})

test('a node that is shutting down hands its primary over, unless the others are shutting down too', () => {
  const cluster = new Cluster()
  const [a, b, c] = cluster.copies
  for (const nodeId of [a, b, c]) cluster.reported[nodeId] = { isShuttingDown: true }
  assert.equal(cluster.run().plan.replication?.lastChange, undefined)
  cluster.reported[b] = cluster.reported[c] = {}
  const { lastChange, standbys } = cluster.run(4).plan.replication as Replication
  assert.deepEqual([lastChange?.kind, lastChange?.from], ['switchover', a])
  assert.ok(standbys.find(({ nodeId }) => nodeId === a)?.reuse)
})

test("a former primary's data may be deleted only after a lossless failover and a later backup", () => {
  for (const isLossless of [true, false]) {
    const cluster = new Cluster()
    for (const nodeId of cluster.copies) cluster.reported[nodeId] = { isLossless }
    cluster.backedUpMs = 1
    const [a] = cluster.run().copies
    const replication = () => cluster.plan.replication as Replication
    cluster.set(a, { status: 'dead' }).run()
    const { dataId, reuse } = standbyOn(replication(), a) ?? assert.fail('no standby')
    assert.deepEqual([reuse?.isRedundant ?? false, replication().losslessPeriod?.to], [isLossless, undefined])
    cluster.backedUpMs = replication().lastChange?.atMs
    cluster.run()
    const { from = Infinity, to = 0 } = replication().losslessPeriod ?? {}
    assert.equal(from <= dataId && dataId <= to, isLossless)
  }
})

test("a standby is cloned again if its unfinished last record begins before the primary's log", () => {
  const isClonedAfter = (replayed: number): boolean => {
    const cluster = new Cluster()
    const [a, b] = cluster.copies
    const dataId = () => standbyOn(cluster.plan.replication as Replication, b)?.dataId
    const before = dataId()

    cluster.reported[a] = { oldestOffset: 100 }
    cluster.reported[b] = { state: 'waiting', position: { timeline: 1, offset: 150, replayed } }
    cluster.run(2)
    return dataId() !== before
  }

  assert.deepEqual([isClonedAfter(99), isClonedAfter(100)], [true, false])
})

test('a spare node takes the place of a lost one only after a reboot would have ended', () => {
  const cluster = new Cluster(4)
  const [a] = cluster.copies
  assert.match(cluster.set(a, { status: 'dead' }).run(500).status?.problem?.text ?? '', /standby on \w+ is offline/)
  assert.deepEqual([cluster.run(150).copies.includes(a), cluster.status?.failuresTolerated], [false, 1])
})

test('the primary leaves a drained node and an only coordinator', () => {
  const cluster = new Cluster(4)
  const [a, b, c] = cluster.copies
  assert.deepEqual(cluster.set(a, { isDraining: true }).run().copies, [b, c, a])
  for (const each of cluster.nodes) if (each.nodeId !== b) each.role = 'worker'
  assert.deepEqual(cluster.run().copies, [c, a, b])
})

test('a database is not reported as settled just before its primary leaves the only coordinator', () => {
  const cluster = new Cluster().change({ database: SINGLE })
  const primary = cluster.plan.nodes[0]?.nodeId
  for (const each of cluster.nodes) if (each.nodeId !== primary) each.role = 'worker'
  cluster.plan = changeTo(cluster.plan, database({ generation: cluster.plan.rollout.to + 1 }), 0)
  for (let i = 0; i < 60 && cluster.status?.failuresTolerated !== 1; i++) cluster.run(1)
  assert.deepEqual([cluster.status?.failuresTolerated, cluster.copies.indexOf(primary as string) > 0], [1, true])
})

test('nothing is promoted without a second standby, or once an operation may have replaced the data', () => {
  for (const isHeld of [false, true]) {
    const cluster = new Cluster()
    const [a, b] = cluster.copies
    if (isHeld) {
      cluster.plan.hold = { operation: 1, by: 'ada', reason: 'a restore' }
      cluster.plan.replication = REPLICATION_PLANNER.beforeSwap(cluster.plan.replication as Replication, 0)
    } else cluster.set(b, { status: 'dead' })
    delete cluster.set(a, { status: 'dead' }).run().plan.hold
    assert.equal(cluster.run(100).copies[0], a)
    assert.match(cluster.status?.problem?.remedy ?? '', /p2p db failover db --accept-loss/)
  }
})

test('the status never says to wait while two copies are dead', () => {
  const cluster = new Cluster()
  const [a, b] = cluster.copies
  const { problem } = cluster.set(a, { status: 'dead' }).set(b, { status: 'dead' }).run(1).status ?? {}
  assert.match(problem?.remedy ?? '', new RegExp(`^Bring back ${a} or ${b}`))
})

test('a primary that dies while it is held is replaced when the hold ends, and nobody is told to force that', () => {
  const cluster = new Cluster()
  const [a] = cluster.copies
  cluster.plan.hold = { operation: 1, by: 'ada', reason: 'an upgrade' }
  assert.equal(cluster.run().set(a, { status: 'dead' }).run(60).copies[0], a)

  delete cluster.plan.hold
  for (let i = 0; i < 5; i++) assert.doesNotMatch(cluster.run(1).status?.problem?.remedy ?? '', /accept-loss/)
  assert.equal(cluster.plan.replication?.lastChange?.kind, 'failover')
})

test('the copies are removed only after a failover that was due', () => {
  const cluster = new Cluster()
  const [a, b] = cluster.copies
  const { plan } = cluster.set(a, { status: 'dead' }).change({ artifact: 'b', database: SINGLE })
  assert.deepEqual([plan.replication, plan.nodes], [undefined, [{ nodeId: b, generation: 2, instances: 1 }]])
})

test('commits stop waiting for the standbys before those are removed, and their data raises no alarm', () => {
  const cluster = new Cluster()
  const [a, ...standbys] = cluster.copies
  cluster.plan = changeTo(cluster.plan, database({ generation: 2, artifact: 'b', database: SINGLE }), 0)
  assert.equal(cluster.run(1).plan.replication?.isSynchronous, false)
  assert.deepEqual([...cluster.history], [[a, ...standbys].map((nodeId) => `${nodeId}:1`).join(' ')])
  const { plan } = cluster.run()
  assert.deepEqual([plan.replication, plan.nodes[0]?.generation, plan.formerStandbys], [undefined, 2, standbys])
  assert.equal(cluster.change({ artifact: 'c' }).plan.formerStandbys, undefined)
})

test('a restored coordinator takes the roles from the nodes, and promotes nothing on their word', () => {
  const cluster = new Cluster()
  const backup = cluster.plan
  const [a, b] = cluster.copies
  cluster.set(a, { status: 'dead' }).run().set(a, { status: 'alive' }).run().set(b, { status: 'dead' })
  const known = [...indexPlans([cluster.plan]).assignments].flatMap(([nodeId, assignments]) =>
    nodeId === b ? [] : { nodeId, isNewer: true, assignments },
  )
  cluster.plan = recoveredPlan('db', backup, known, 0, REPLICATION_PLANNER) as ServicePlan
  assert.deepEqual(
    [cluster.run(100).copies[0], cluster.plan.data?.[0]?.nodeId, cluster.status?.problem?.kind],
    [b, b, 'no-primary'],
  )
  assert.equal(cluster.set(b, { status: 'alive' }).run().status?.failuresTolerated, 1)
})

test('the predicted loss of a node stops the database only if another copy is down', () => {
  const cluster = new Cluster()
  const [a, b, c] = cluster.copies
  const rest = { leases: [], neededForControl: [], gateways: [], routed: new Set<string>(), codeHolders: new Map() }
  const causeOf = (nodeId: string) =>
    new LossPredictor({ plans: [cluster.plan], nodes: cluster.nodes, ...rest }).predict(nodeId).down.get('db')
  assert.deepEqual([a, b, c].map(causeOf), [undefined, undefined, undefined])
  cluster.set(c, { status: 'dead' }).run(60)
  assert.deepEqual([a, b].map(causeOf), ['copies', 'copies'])
})

test('a refusal says why each node cannot have a copy', () => {
  const labels = { 'installed-server/postgres:17': 'true' }
  const refusal = (third: Partial<PlanNode>): string => {
    const all = [...nodes(2, { ...PLATFORM, labels }), node('n3', { ...PLATFORM, labels, ...third })]
    return (
      copiesRemarks(database({ placement: { labels } }), [{ nodeId: 'n1', from: 0, to: 1, replaces: false }], {
        plans: [],
        nodes: all,
      }).refusals[0]?.message ?? ''
    )
  }
  assert.equal(refusal({}), '')
  assert.match(
    refusal({ platform: 'linux-arm64' }),
    /only n1 and n2 can run it. n3 is linux-arm64, but the data is on linux-x64/,
  )
  assert.match(refusal({ labels: {} }), /n3 has no PostgreSQL 17/)
  assert.match(refusal({ isDraining: true }), /n3 is drained/)
})

test("a machine's primaries fail over to both of the other machines", () => {
  const successors = [0, 1].map((position) => {
    const cluster = new Cluster()
    cluster.earlierPlans = position === 0 ? [] : [{ ...cluster.plan, service: 'another-db' }]
    const [primary, ...standbys] = cluster.copies
    return standbys.indexOf(cluster.set(primary, { status: 'dead' }).run().copies[0])
  })
  assert.deepEqual(successors, [0, 1])
})
