import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { AssignmentReport } from '../../../../src/deploy/model.ts'
import type { Deployment } from '../../../../src/deploy/contract/deployment.ts'
import { nextRunMs, scheduleProblem } from '../../../../src/deploy/plan/index.ts'
import {
  beginJob,
  dueNow,
  isJobFinished,
  JOB_HISTORY_MAX,
  type JobPlan,
  jobRunOn,
  stepJob,
} from '../../../../src/deploy/plan/job.ts'
import { Cluster, deployment, nodes } from './fixture.ts'

const at = (text: string): number => Date.parse(text)
const iso = (ms: number | undefined): string => (ms === undefined ? 'never' : new Date(ms).toISOString())

test('computes the next run from the given time', () => {
  assert.equal(iso(nextRunMs('*/15 * * * *', 'UTC', at('2026-01-01T00:07:00Z'))), '2026-01-01T00:15:00.000Z')
  assert.equal(iso(nextRunMs('*/15 * * * *', 'UTC', at('2026-01-01T00:15:00Z'))), '2026-01-01T00:30:00.000Z')
  assert.equal(iso(nextRunMs('30 0 12 * * MON-FRI', 'UTC', at('2026-01-02T12:00:31Z'))), '2026-01-05T12:00:30.000Z')
  // If both day fields are restricted, either may match: the 13th or any Friday. A field that starts with `*` only narrows the other.
  assert.equal(iso(nextRunMs('0 6 13 * FRI', 'UTC', at('2026-01-10T00:00:00Z'))), '2026-01-13T06:00:00.000Z')
  assert.equal(iso(nextRunMs('0 6 */3 * FRI', 'UTC', at('2026-01-10T00:00:00Z'))), '2026-01-16T06:00:00.000Z')
  assert.equal(iso(nextRunMs('0 0 6 10 * */2', 'UTC', at('2026-01-11T00:00:00Z'))), '2026-02-10T06:00:00.000Z')
  assert.equal(iso(nextRunMs('0 9 * * *', 'Asia/Tokyo', at('2026-01-01T00:00:00Z'))), '2026-01-02T00:00:00.000Z')
})

test('runs a time skipped by daylight saving once the clocks have gone forward', () => {
  assert.equal(iso(nextRunMs('30 2 * * *', 'Europe/Berlin', at('2026-03-28T12:00:00Z'))), '2026-03-29T01:00:00.000Z')
  assert.equal(iso(nextRunMs('30 2 * * *', 'Europe/Berlin', at('2026-03-29T01:00:00Z'))), '2026-03-30T00:30:00.000Z')
})

test('runs a time repeated by daylight saving only once', () => {
  assert.equal(iso(nextRunMs('30 2 * * *', 'Europe/Berlin', at('2026-10-24T12:00:00Z'))), '2026-10-25T00:30:00.000Z')
  assert.equal(iso(nextRunMs('30 2 * * *', 'Europe/Berlin', at('2026-10-25T00:30:00Z'))), '2026-10-26T01:30:00.000Z')
})

test('explains why a schedule is invalid', () => {
  assert.equal(scheduleProblem('0 4 * * *', 'Europe/Berlin'), undefined)
  assert.match(scheduleProblem('99 * * * *', 'UTC') ?? '', /minute: 99/)
  assert.match(scheduleProblem('* * *', 'UTC') ?? '', /five/)
  assert.match(scheduleProblem('* * * * *', 'Mars/Olympus') ?? '', /Mars\/Olympus/)
  assert.match(scheduleProblem('0 0 30 2 *', 'UTC') ?? '', /never matches/)
})

const CRON = { kind: 'cron', schedule: '0 * * * *', timeZone: 'UTC', retries: 0 } as const

/** One job, with node reports controlled by the test. */
class Jobs {
  wallMs = at('2026-01-01T00:30:00Z')
  deployment: Deployment
  job: JobPlan
  targets = new Set(['n1'])
  gone = new Set<string>()
  refusing = new Map<string, string>()
  heldBy: string | undefined
  readonly runs = new Map<string, NonNullable<AssignmentReport['run']>>()
  nextMs: number | undefined

  constructor(fields: Partial<Deployment>) {
    this.deployment = deployment({ job: CRON, ...fields })
    this.job = beginJob(this.deployment, this.wallMs, undefined)
  }

  step(elapsedMs = 0): this {
    this.wallMs += elapsedMs
    const { job, nextMs } = stepJob(JSON.parse(JSON.stringify(this.job)) as JobPlan, {
      deployment: this.deployment,
      elapsedMs,
      wallMs: this.wallMs,
      targets: this.targets,
      isGone: (nodeId) => this.gone.has(nodeId),
      planFailure: (nodeId) => this.refusing.get(nodeId),
      report: (nodeId) => {
        const run = this.runs.get(nodeId)
        return { service: 'shop', generation: 1, hasArtifact: true, instances: [], ...(run && { run }) }
      },
      generationOn: () => 1,
      heldBy: this.heldBy,
    })
    this.job = job
    this.nextMs = nextMs
    return this
  }

  /** Reports the result of a node's run. */
  end(nodeId: string, state: 'succeeded' | 'failed', exit?: string): this {
    const id = jobRunOn(this.job, nodeId)
    assert.ok(id, `${nodeId} has no run`)
    this.runs.set(nodeId, { id, state, ...(exit !== undefined && { exit }) })
    return this.step()
  }

  change(fields: Partial<Deployment> = {}): this {
    this.deployment = { ...this.deployment, ...fields, generation: this.deployment.generation + 1 }
    this.job = beginJob(this.deployment, this.wallMs, this.job)
    return this.step()
  }

  on(nodeId: string): string | undefined {
    return jobRunOn(this.job, nodeId)
  }
}

test('a cron job runs when it is due, and again at the next time', () => {
  const jobs = new Jobs({}).step()
  assert.equal(jobs.on('n1'), undefined)
  jobs.step(30 * 60_000)
  const first = jobs.on('n1')
  assert.equal(first, `1-${at('2026-01-01T01:00:00Z')}-1`)
  assert.equal(iso(jobs.job.nextRunMs), '2026-01-01T02:00:00.000Z')
  jobs.end('n1', 'succeeded', 'exit code 0')
  assert.equal(jobs.on('n1'), undefined)
  assert.deepEqual(jobs.job.ended, [
    { runId: first, atMs: at('2026-01-01T01:00:00Z'), nodeId: 'n1', state: 'succeeded', exit: 'exit code 0' },
  ])
  jobs.step(60 * 60_000)
  assert.notEqual(jobs.on('n1'), first)
})

test('does not postpone runs after the clock was 40 days ahead, or repeat them after a small correction', () => {
  const day = 86_400_000
  const jobs = new Jobs({ job: { ...CRON, schedule: '0 3 * * *' } }).step(40 * day)
  const early = jobs.on('n1')
  jobs.end('n1', 'succeeded')
  assert.equal(iso(jobs.job.nextRunMs), '2026-02-10T03:00:00.000Z')
  jobs.step(-40 * day)
  assert.equal(iso(jobs.job.nextRunMs), '2026-01-01T03:00:00.000Z')
  jobs.step(2.5 * 3_600_000)
  assert.ok(jobs.on('n1'))
  assert.notEqual(jobs.on('n1'), early, 'a node never runs the same ID twice')
  jobs.end('n1', 'succeeded')
  jobs.step(-1_000).step(1_000)
  assert.equal(jobs.on('n1'), undefined)
  assert.equal(iso(jobs.job.nextRunMs), '2026-01-02T03:00:00.000Z')
})

test('skips runs that become due while another is in progress', () => {
  const jobs = new Jobs({}).step(30 * 60_000)
  const first = jobs.on('n1')
  jobs.step(60 * 60_000).step(60 * 60_000)
  assert.equal(jobs.on('n1'), first)
  assert.equal(jobs.job.leftOut, 2)
  jobs.end('n1', 'succeeded')
  assert.equal(jobs.on('n1'), undefined)
  assert.equal(iso(jobs.job.nextRunMs), '2026-01-01T04:00:00.000Z')
  jobs.step(60 * 60_000)
  assert.ok(jobs.on('n1'))
  assert.equal(jobs.job.leftOut, undefined, 'no runs skipped since this run started')
})

test('runs once to catch up on any number of runs missed without a coordinator', () => {
  const jobs = new Jobs({}).step()
  jobs.wallMs += 5 * 3_600_000
  jobs.step()
  assert.ok(jobs.on('n1'))
  jobs.end('n1', 'succeeded')
  jobs.step(1_000)
  assert.equal(jobs.on('n1'), undefined)
  assert.equal(jobs.job.ended.length, 1)
  assert.equal(iso(jobs.job.nextRunMs), '2026-01-01T06:00:00.000Z')
})

test('delays a run by at most a minute when the clock is set forward', () => {
  const jobs = new Jobs({}).step()
  assert.equal(jobs.nextMs, 60_000)
  jobs.step(29 * 60_000 + 30_000)
  assert.equal(jobs.nextMs, 30_000)
  jobs.wallMs += 3_600_000
  jobs.step()
  assert.ok(jobs.on('n1'))
})

test('does not repeat a run when the clock is set back', () => {
  const jobs = new Jobs({}).step(30 * 60_000)
  jobs.end('n1', 'succeeded')
  jobs.wallMs -= 2 * 3_600_000
  jobs.step().step(3_600_000)
  assert.equal(jobs.on('n1'), undefined)
})

test('keeps a run due while no node is available', () => {
  const jobs = new Jobs({})
  jobs.targets.clear()
  jobs.step(90 * 60_000)
  assert.equal(jobs.job.run, undefined)
  jobs.targets.add('n2')
  jobs.step()
  assert.ok(jobs.on('n2'))
})

test('retries a failed run with exponential backoff, up to the retry limit', () => {
  const jobs = new Jobs({ job: { kind: 'once', retries: 2 } }).step()
  const first = jobs.on('n1')
  jobs.end('n1', 'failed', 'exit code 3')
  assert.deepEqual([jobs.on('n1'), jobs.nextMs], [undefined, 10_000])
  jobs.step(9_999)
  assert.equal(jobs.on('n1'), undefined)
  jobs.step(1)
  assert.ok(jobs.on('n1') && jobs.on('n1') !== first)
  jobs.end('n1', 'failed')
  assert.equal(jobs.nextMs, 20_000)
  jobs.step(20_000).end('n1', 'failed', 'exit code 3')
  assert.equal(jobs.job.run?.slots[0]?.state, 'failed')
  assert.ok(isJobFinished(jobs.job, jobs.deployment))
  assert.deepEqual(
    jobs.job.ended.map(({ exit }) => exit),
    ['exit code 3', undefined, 'exit code 3'],
  )
  assert.equal(new Set(jobs.job.ended.map(({ runId }) => runId)).size, 3)
})

test("does not mistake an earlier run's result for the current result", () => {
  const jobs = new Jobs({ job: { kind: 'once', retries: 1 } }).step()
  jobs.end('n1', 'failed').step(10_000).step(1_000)
  assert.equal(jobs.job.run?.slots[0]?.state, 'running')
})

test('runs a one-off job on the requested number of nodes, or on every node including new ones', () => {
  const two = new Jobs({ count: 2, job: { kind: 'once', retries: 0 } })
  two.targets = new Set(['n1', 'n2'])
  two.step().end('n1', 'succeeded').end('n2', 'succeeded')
  assert.ok(isJobFinished(two.job, two.deployment))
  two.targets.add('n3')
  two.step()
  assert.equal(two.on('n3'), undefined)

  const every = new Jobs({ count: 'every', job: { kind: 'once', retries: 0 } }).step().end('n1', 'succeeded')
  assert.ok(!isJobFinished(every.job, every.deployment))
  every.targets.add('n2')
  every.step()
  assert.ok(every.on('n2') && !every.on('n1'))
})

test('fails a run on a lost node and retries it elsewhere if allowed', () => {
  for (const retries of [0, 1]) {
    const jobs = new Jobs({ job: { kind: 'once', retries } }).step()
    jobs.gone.add('n1')
    jobs.targets = new Set(['n2'])
    jobs.step()
    assert.equal(jobs.job.ended[0]?.exit, 'n1 was lost')
    jobs.step(10_000)
    assert.equal(jobs.on('n2') !== undefined, retries === 1)
    assert.equal(jobs.on('n1'), undefined)
  }
})

test('fails a run that its node does not accept in time and retries it elsewhere', () => {
  const jobs = new Jobs({ job: { kind: 'once', retries: 1 } }).step()
  const id = jobs.on('n1')
  jobs.refusing.set('n1', 'no room on its disk')
  jobs.targets = new Set(['n2'])
  assert.equal(jobs.step(1_000).on('n1'), id)
  jobs.step(jobs.nextMs)
  assert.equal(jobs.job.ended[0]?.exit, 'n1 did not accept its plan: no room on its disk')
  assert.ok(jobs.step(10_000).on('n2'))

  // A run that has started continues even if the node rejects newer plans.
  const begun = new Jobs({ job: { kind: 'once', retries: 1 } }).step()
  begun.refusing.set('n1', 'no room on its disk')
  begun.runs.set('n1', { id: begun.on('n1') as string, state: 'running' })
  assert.ok(begun.step(60_000).on('n1'))
})

test('lets a run continue while its node is briefly offline or drained', () => {
  const jobs = new Jobs({ job: { kind: 'once', retries: 0 } }).step()
  const id = jobs.on('n1')
  jobs.targets = new Set(['n2'])
  jobs.step(5_000)
  assert.deepEqual([jobs.on('n1'), jobs.on('n2')], [id, undefined])
})

test('starts no run while a dependency is missing', () => {
  const jobs = new Jobs({ job: { kind: 'once', retries: 0 } })
  jobs.heldBy = 'waiting for db, which is not running'
  assert.equal(jobs.step(1_000).on('n1'), undefined)
  jobs.heldBy = undefined
  assert.ok(jobs.step().on('n1'))
})

for (const job of [CRON, { kind: 'once', retries: 0 }] as const) {
  test(`records the real result of a ${job.kind} job's run that outlasts its generation`, () => {
    const jobs = new Jobs({ job }).step(30 * 60_000)
    const id = jobs.on('n1')
    assert.equal(jobs.change().change().on('n1'), id)
    assert.equal(jobs.job.ended.length, 0)
    jobs.end('n1', 'succeeded')
    assert.deepEqual(
      jobs.job.ended.map(({ runId, state }) => [runId, state]),
      [[id, 'succeeded']],
    )
    assert.match(jobs.step(job.kind === 'cron' ? 3_600_000 : 0).on('n1') ?? '', /^3-/)
  })

  test(`restarts a ${job.kind} job only once the node has reported the end of its run`, () => {
    const jobs = new Jobs({ job }).step(30 * 60_000)
    const id = jobs.on('n1') as string
    jobs.runs.set('n1', { id, state: 'running' })
    jobs.job = dueNow(jobs.change().job, jobs.wallMs)
    assert.equal(jobs.change().on('n1'), undefined)
    assert.equal(jobs.job.ended.length, 0)
    jobs.runs.set('n1', { id, state: 'failed', exit: 'stopped' })
    assert.match(jobs.step().on('n1') ?? '', /^3-/)
    assert.equal(jobs.job.ended[0]?.exit, 'stopped')
  })
}

test('corrects the result of a run whose lost node returns, and does not retry it', () => {
  const jobs = new Jobs({ job: { kind: 'once', retries: 1 } }).step()
  const id = jobs.on('n1') as string
  jobs.gone.add('n1')
  assert.equal(jobs.step().job.ended[0]?.state, 'failed')
  jobs.gone.clear()
  jobs.runs.set('n1', { id, state: 'succeeded' })
  assert.equal(jobs.step(60_000).job.ended[0]?.state, 'succeeded')
  assert.ok(isJobFinished(jobs.job, jobs.deployment))
})

test('limits the history', () => {
  const jobs = new Jobs({}).step(30 * 60_000)
  for (let i = 0; i < JOB_HISTORY_MAX + 5; i++) jobs.end('n1', 'succeeded').step(3_600_000)
  assert.equal(jobs.job.ended.length, JOB_HISTORY_MAX)
})

test('attaches a run only to the assignments that should execute it', () => {
  const cluster = new Cluster(nodes(2), deployment({ count: 2, job: CRON }))
  assert.deepEqual(
    cluster.plan.nodes.map(({ nodeId, runId }) => [nodeId, runId]),
    [
      ['n1', undefined],
      ['n2', undefined],
    ],
  )
  assert.equal(cluster.plan.rollout.state, 'succeeded')
  cluster.pass(3_600_000)
  assert.ok(cluster.plan.nodes.every(({ runId }) => runId?.startsWith('1-')))
  const once = new Cluster(nodes(1), deployment({ job: { kind: 'once', retries: 0 } }))
  assert.ok(once.plan.nodes[0]?.runId)
})
