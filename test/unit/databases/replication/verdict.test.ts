import assert from 'node:assert/strict'
import { test } from 'node:test'
import { copyWarnings, lastingObstacle, obstaclesIn } from '../../../../src/machines/client/reboot/cluster-state.ts'
import type { Deployment } from '../../../../src/deploy/contract/deployment.ts'
import type { ReplicationStatus } from '../../../../src/databases/contract/database-schemas.ts'
import { type ReplicaReport, type Replication, standbyOn } from '../../../../src/databases/contract/replication.ts'
import { copiesRemarks } from '../../../../src/databases/coordinator/copies-checks.ts'
import { handOver, untilCopiesSettle } from '../../../../src/databases/coordinator/copy-steps.ts'
import { replicationStatus } from '../../../../src/databases/coordinator/replication-status.ts'
import { describeLoss } from '../../../../src/machines/coordinator/describe-loss.ts'
import type { PlanReport } from '../../../../src/deploy/model.ts'
import { changeTo, indexPlans, type PlanNode, reconcile, type ServicePlan } from '../../../../src/deploy/plan/index.ts'
import { LossPredictor } from '../../../../src/machines/plan/predict-loss.ts'
import { copyNodes, REPLICATION_PLANNER } from '../../../../src/databases/plan/replicated-plan.ts'
import { copyProblems } from '../../../../src/telemetry/problems/copy-problems.ts'
import { fc } from '../../../support/fast-check.ts'
import { deployment, nodes } from '../../deploy/plan/fixture.ts'

const MIB = 2 ** 20
const FEATURES = {
  platform: 'linux-x64',
  role: 'coordinator',
} satisfies Partial<PlanNode>
const UNLOGGED = { unloggedTables: { count: 3, names: ['public.cache', 'public.sessions'] } }

function database(fields: Partial<Deployment> = {}): Deployment {
  const server = { kind: 'postgres', version: '17', form: 'program', copies: 3 } as const
  return deployment({ service: 'db', database: server, ...fields })
}

function disk(freeMib: number, expendableMib = 0): Partial<ReplicaReport> {
  return { disk: { freeBytes: freeMib * MIB, dataBytes: 100 * MIB, expendableBytes: expendableMib * MIB } }
}

/** Three nodes that follow their plans, and report whatever else a test sets. */
class Cluster {
  plan = changeTo(undefined, database(), 0)
  readonly nodes = nodes(3, FEATURES)
  readonly lags = new Map<string, { lagBytes: number; lagMs: number }>()
  readonly extras = new Map<string, Partial<ReplicaReport>>()
  #wallMs = 0

  get copies(): [string, string, string] {
    return copyNodes(this.plan.replication as Replication) as [string, string, string]
  }

  get status(): ReplicationStatus {
    const reports = this.reports()
    const reportOf = (id: string) => reports.get(id)?.assignments[0]
    return replicationStatus(this.plan, reportOf, (id) => reports.has(id)) as ReplicationStatus
  }

  get findings() {
    return copyProblems({ deployment: database(), replication: this.status } as never)
  }

  /** The row of `p2p nodes check`. */
  loss(nodeId: string) {
    const reports = this.reports()
    const input = { plans: [this.plan], nodes: this.nodes, routed: new Set<string>() }
    const predicted = new LossPredictor({
      ...input,
      leases: [],
      neededForControl: [],
      gateways: [],
      codeHolders: new Map(),
      copyReports: () => ({ report: (id) => reports.get(id)?.assignments[0]?.replica }),
    }).predict(nodeId)
    return describeLoss(predicted, {
      ...input,
      wallMs: 0,
      deployments: new Map([['db', database()]]),
      data: [],
      defaultDestination: undefined,
      planOf: () => undefined,
      growthOf: () => undefined,
      copies: new Map([['db', this.status]]),
    })
  }

  /** What an operation's step needs. Its waiting runs the planner, and fails after two minutes. */
  get step(): [never, never] {
    const drained = () => new Set(this.nodes.flatMap(({ nodeId, isDraining }) => (isDraining ? nodeId : [])))
    const needs = {
      orchestrator: { list: () => [{ replication: this.status }] },
      state: { plan: () => this.plan, drained },
      reconciler: { planNodes: () => this.nodes },
    }
    const until = async (check: () => unknown): Promise<unknown> => {
      for (let i = 0; i < 120; i++) if (this.run(1) && check()) return check()
      throw new Error('The step hangs')
    }
    return [needs as never, { until, report() {} } as never]
  }

  set(nodeId: string, fields: Partial<PlanNode>): this {
    Object.assign(this.nodes.find((each) => each.nodeId === nodeId) as PlanNode, { awayForMs: 0 }, fields)
    return this
  }

  lag(nodeId: string, mib: number, seconds: number): this {
    this.lags.set(nodeId, { lagBytes: mib * MIB, lagMs: seconds * 1_000 })
    return this
  }

  run(seconds = 20): this {
    for (let i = 0; i < seconds; i++) {
      for (const each of this.nodes) if (each.status !== 'alive') each.awayForMs += 1_000
      const input = {
        elapsedMs: 1_000,
        wallMs: (this.#wallMs += 1_000),
        nodes: this.nodes,
        services: new Map(),
        replication: REPLICATION_PLANNER,
      }
      this.plan = reconcile({ ...input, reports: this.reports(), plans: [this.plan] }).plans[0] as ServicePlan
    }
    return this
  }

  reports(): Map<string, PlanReport> {
    const online = this.nodes.flatMap(({ nodeId, status }) => (status === 'alive' ? nodeId : []))
    const replicaOf = (replication: Replication, nodeId: string): Omit<ReplicaReport, 'revision'> => {
      const { phase, primary, change } = replication
      const streams = (id: string): boolean =>
        phase !== 'electing' && online.includes(primary.nodeId) && standbyOn(replication, id)?.state === 'following'
      if (nodeId !== primary.nodeId)
        return streams(nodeId) ? { state: 'streaming' } : { state: 'waiting', position: { timeline: 1, offset: 1 } }
      const standbys = online
        .filter(streams)
        .map((id) => ({ nodeId: id, isCurrent: true, lagBytes: 0, lagMs: 0, ...this.lags.get(id) }))
      return change ? { state: 'stopped' } : { state: 'primary', standbys }
    }
    const reportOf = (nodeId: string): PlanReport => ({
      nodeId,
      revision: 1,
      assignments: (indexPlans([this.plan]).assignments.get(nodeId) ?? []).map(({ generation, replication }) => ({
        service: 'db',
        generation,
        hasArtifact: true,
        hasData: true,
        instances: [{ id: 'db#1', generation, state: 'running', health: 'healthy', restarts: 0 }],
        replica: replication && {
          revision: replication.revision,
          ...replicaOf(replication, nodeId),
          ...this.extras.get(nodeId),
        },
      })),
    })
    return new Map(online.map((nodeId) => [nodeId, reportOf(nodeId)]))
  }
}

const outlooks = ({ status }: Cluster) => status.copies.map(({ writesIfLost }) => writesIfLost)

test('a standby that returns with a backlog counts only once it has caught up', () => {
  const cluster = new Cluster().run()
  const [a, b, c] = cluster.copies
  cluster.set(b, { status: 'dead' }).run(5).set(b, { status: 'alive' })
  for (const [mib, seconds] of [
    [40, 0],
    [36, 5],
    [20, 25],
    [8, 2],
  ] as const) {
    assert.equal(cluster.lag(b, mib, seconds).status.failuresTolerated, 0)
    assert.equal(cluster.run(5).status.failuresTolerated, 0)
  }
  assert.deepEqual(outlooks(cluster), ['wait', 'continue', 'wait'])
  assert.deepEqual(
    [a, b, c].map((id) => cluster.loss(id).stays_down),
    [['db'], [], ['db']],
  )
  assert.match(cluster.loss(c).causes.join('\n'), /Writes to db would wait[^]*is 8.0 MiB and 2 s behind/)
  assert.equal(cluster.lag(b, 1, 0).status.failuresTolerated, 1)
})

test('a heavy load with recent lag changes no verdict, and a standby can catch up under it', () => {
  const cluster = new Cluster().run()
  const [, b] = cluster.copies
  for (const [mib, seconds] of [
    [300, 2],
    [10, 9],
    [15, 6],
    [500, 4],
  ] as const)
    assert.deepEqual([cluster.lag(b, mib, seconds).run(5).status.failuresTolerated, cluster.findings], [1, []])
  for (const [mib, seconds] of [
    [17, 6],
    [1, 20],
    [2_000, 1],
  ] as const) {
    assert.equal(cluster.lag(b, mib, seconds).run(1).status.problem?.cause, 'lag')
    assert.equal(cluster.lag(b, 30, 1).run(5).status.failuresTolerated, 0)
    assert.deepEqual(
      cluster.findings.map(({ severity }) => severity),
      ['info'],
    )
    assert.equal(cluster.run(15).status.failuresTolerated, 1)
  }
})

test('lag that lasts becomes a warning, and holds up neither a deploy nor a drain for ever', async () => {
  const cluster = new Cluster().run()
  const [a, b] = cluster.copies
  const [needs, context] = cluster.lag(b, 200, 30).step
  assert.match(JSON.stringify(await untilCopiesSettle(needs, 'db', context)), /succeeded.*Warning: db tolerates no/)
  assert.deepEqual(
    cluster.findings.map(({ severity }) => severity),
    ['warning'],
  )
  cluster.set(a, { isDraining: true })
  const drain = await handOver(needs, { database: 'db', nodeId: a, keepsData: true } as never, context)
  assert.match(JSON.stringify(drain), /failed.*200.0 MiB and 30 s behind/)
})

test('waiting writes are reported with their duration', () => {
  const cluster = new Cluster().run()
  const [a, b, c] = cluster.copies
  cluster.extras.set(a, { waitingMs: 300 })
  assert.equal(cluster.status.failuresTolerated, 1)
  cluster.lag(b, 119, 20).set(c, { status: 'dead' }).run(5).extras.set(a, { waitingMs: 42_000 })
  assert.equal(cluster.status.writesWaitingMs, 42_000)
  assert.match(
    cluster.status.problem?.text ?? '',
    /^Writes have been waiting for a standby for 42 s.*offline.*119.0 MiB/,
  )
  assert.deepEqual(
    cluster.findings.map(({ severity, brief }) => [severity, brief]),
    [['error', 'takes no writes until a standby confirms them']],
  )
})

test('too little room for a clone is reported in advance, and data that a clone may delete counts as room', () => {
  const cluster = new Cluster().run()
  const [a, b] = cluster.copies
  cluster.extras.set(a, disk(60))
  const { failuresTolerated, problem } = cluster.status
  assert.deepEqual(
    [failuresTolerated, problem?.cause, outlooks(cluster)],
    [0, 'room', ['continue', 'continue', 'continue']],
  )
  assert.match(problem?.text ?? '', /takes 174.0 MiB, and 60.0 MiB are available/)
  assert.match(cluster.loss(a).fixes.join(), /p2p data db/)
  assert.deepEqual(cluster.loss(b).causes, [])
  cluster.extras.set(a, disk(60, 120))
  assert.equal(cluster.status.failuresTolerated, 1)
})

test('a full disk on the primary names the switchover that cures it, and one on a standby makes the others indispensable', () => {
  const cluster = new Cluster().run()
  const [a, b, c] = cluster.copies
  cluster.extras.set(a, disk(0)).set(b, disk(500)).set(c, disk(900))
  assert.match(cluster.status.problem?.remedy ?? '', new RegExp(`p2p db switchover db --to ${c}`))
  assert.equal(cluster.findings[0]?.severity, 'error')
  cluster.extras.set(a, disk(500)).set(b, disk(1))
  assert.deepEqual([cluster.status.problem?.cause, outlooks(cluster)], ['disk', ['stop', 'continue', 'stop']])
  assert.doesNotMatch(cluster.status.problem?.remedy ?? '', /switchover/)
})

test('a setting that leaves commits unprotected tolerates no failure, and is one problem', () => {
  const cluster = new Cluster().run()
  const problem = 'commits with synchronous_commit=off are not protected. Remove that from the role app'
  cluster.extras.set(cluster.copies[0], { problem })
  assert.deepEqual(
    [cluster.status.failuresTolerated, cluster.status.problem?.remedy, cluster.findings.length],
    [0, 'Remove that from the role app', 1],
  )
})

test('whenever a failure is tolerated, the check lets every machine go', () => {
  const copy = fc.record({
    mib: fc.constantFrom(0, 0, 30, 200),
    seconds: fc.constantFrom(0, 0, 6, 30),
    free: fc.constantFrom(900, 900, 900, 60, 1),
    status: fc.constantFrom('alive', 'alive', 'alive', 'dead' as const),
  })
  fc.assert(
    fc.property(fc.tuple(copy, copy, copy), fc.nat(40), (states, afterSeconds) => {
      const cluster = new Cluster().run()
      for (const [index, { mib, seconds, free, status }] of states.entries()) {
        const id = cluster.copies[index] as string
        cluster.set(id, { status }).lag(id, mib, seconds).extras.set(id, disk(free))
      }
      const { failuresTolerated, copies } = cluster.run(afterSeconds).status
      for (const { nodeId, writesIfLost } of copies) {
        if (failuresTolerated) assert.equal(writesIfLost, 'continue')
        if (copies[0]?.state === 'serving')
          assert.equal(cluster.loss(nodeId).stays_down.length === 0, writesIfLost === 'continue')
      }
    }),
    { numRuns: 60 },
  )
})

test('a failover is mentioned only until the former primary has been cloned', () => {
  const cluster = new Cluster().run()
  const [a] = cluster.copies
  assert.match(cluster.set(a, { status: 'dead' }).run().status.problem?.text ?? '', /It has failed over to/)
  cluster.set(a, { status: 'alive' }).run().set(a, { status: 'dead' }).run()
  assert.equal(cluster.status.problem?.text, `The standby on ${a} is offline`)
})

test('a deploy names the unlogged tables only if it changes the primary', () => {
  const cluster = new Cluster().run()
  cluster.extras.set(cluster.copies[0], UNLOGGED)
  assert.match(cluster.status.switchoverWarning ?? '', /public.cache, public.sessions and 1 more/)
  const warnings = (fields: Partial<Deployment>): string[] =>
    copiesRemarks(database({ generation: 2, ...fields }), [], {
      plans: [cluster.plan],
      nodes: cluster.nodes,
      reports: cluster.reports(),
    }).warnings
  assert.match(warnings({ artifact: 'b' }).join(), /makes a standby the primary.*public.cache/)
  assert.deepEqual(warnings({ processGeneration: 1 }), [])
  assert.deepEqual(warnings({ secretVersions: { password: 2 } }), [])
})

test('a new database starts while one machine is down, and gets its third copy later', async () => {
  const cluster = new Cluster().set('n3', { status: 'dead' })
  const remarks = () =>
    copiesRemarks(database(), [{ nodeId: 'n1', from: 0, to: 1, replaces: false }], { plans: [], nodes: cluster.nodes })
  assert.deepEqual(remarks().refusals, [])
  assert.match(remarks().warnings.join(), /n3 is offline, so db starts with 2 of 3 copies/)
  const [needs, context] = cluster.run(1).step
  assert.match(JSON.stringify(await untilCopiesSettle(needs, 'db', context)), /succeeded.*It has 2 of 3 copies/)
  assert.equal(cluster.plan.replication?.awaitsStandby, false)
  assert.equal(cluster.set('n3', { status: 'alive' }).run().status.failuresTolerated, 1)
  cluster.set('n3', { status: 'dead', platform: 'linux-arm64' })
  assert.match(remarks().refusals[0]?.message ?? '', /n3 is linux-arm64/)
  cluster.set('n3', { platform: 'linux-x64' }).set('n2', { status: 'dead' })
  assert.match(remarks().refusals[0]?.message ?? '', /only n1 can run it. n2 is offline/)
})

test('a reboot waits for lag, stops at a full disk, and only warns of what a switchover does not need', () => {
  const judge = (cause: string): boolean[] => {
    const problem = { kind: 'unprotected', cause, text: 'Text', remedy: 'Remedy' }
    const state = {
      control: { leader: 'a', coordinators: [], failures_tolerated: 1 },
      nodes: [],
      gateways: [],
      deployments: [{ deployment: { service: 'db' }, healthy: 1, wanted: 1, replication: { problem } }],
    } as never
    return [obstaclesIn(state, state).length > 0, lastingObstacle(state) !== undefined, copyWarnings(state).length > 0]
  }
  assert.deepEqual(judge('lag'), [true, false, false])
  assert.deepEqual(judge('disk'), [true, true, false])
  for (const cause of ['room', 'settings']) assert.deepEqual(judge(cause), [false, false, true])
})
