import { assert } from '../../base/assert.ts'
import { backoffMs } from '../../base/async/backoff.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { AssignmentReport } from '../model.ts'
import type { Deployment, JobExit } from '../contract/deployment.ts'
import { nextRunMs } from '../../base/text/cron.ts'
import type { JobProgress } from './dependencies.ts'

/** The part of a job run that executes on one node. */
export interface JobSlot extends JobExit {
  nodeId: NodeId
  /** Attempt number, starting at 1. */
  attempt: number
  /** State of the attempt. `waiting` means that it failed and will be retried after `waitMs`. */
  state: 'running' | 'waiting' | 'succeeded' | 'failed'
  waitMs: number
  /** Unix ms. */
  startedAtMs: number
}

export interface JobRun {
  id: string
  /** Time at which the run was due, Unix ms. */
  atMs: number
  slots: JobSlot[]
}

/** Progress of a job, as plain JSON. */
export interface JobPlan {
  generation: number
  /** When a cron job is next due to run, in Unix milliseconds. */
  nextRunMs?: number
  /** The current or most recent run. */
  run?: JobRun
  /**
   * Set while `run` belongs to an earlier generation and this generation's first run waits for it. It is not retried. With `stop`, its nodes
   * are told to stop it.
   */
  handOver?: 'finish' | 'stop'
  /** Number of runs skipped because they became due while `run` was in progress. */
  leftOut?: number
  /** Finished attempts, newest first, at most {@link JOB_HISTORY_MAX}. */
  ended: JobAttempt[]
}

export interface JobAttempt extends JobExit {
  runId: string
  /** Start of the attempt. */
  atMs: number
  nodeId: NodeId
  state: 'succeeded' | 'failed'
}

export const JOB_HISTORY_MAX = 50
/** Backoff after failed attempts. */
const RETRY = { minMs: 10_000, maxMs: 5 * 60_000 }
/** The attempt fails if the node has not accepted its plan within this time. */
const REFUSED_MS = 30_000
/** Maximum interval between clock checks. Schedules follow the wall clock, which can be changed, while timers measure elapsed time. */
const CLOCK_CHECK_MS_MAX = 60_000
/** If the clock is set back by less than this, past runs are not repeated. */
const SET_BACK_MS_MAX = 86_400_000

export interface JobInput {
  deployment: Deployment
  elapsedMs: number
  wallMs: number
  /** Nodes chosen for the job. */
  targets: ReadonlySet<NodeId>
  /** Whether the node has been offline for so long that its runs count as lost. */
  isGone(nodeId: NodeId): boolean
  /** Whether the node's engine has been down for as long, and the job's container is not running. */
  hasLostContainer?(nodeId: NodeId): boolean
  /** Returns why the node did not accept its latest plan. */
  planFailure(nodeId: NodeId): string | undefined
  /** Returns an online node's report. */
  report(nodeId: NodeId): AssignmentReport | undefined
  /** Returns the generation in the node's plan. A run keeps the generation with which it started. */
  generationOn(nodeId: NodeId): number
  /** Why no run may start now; undefined if runs may start. */
  heldBy: string | undefined
}

export interface JobStep {
  job: JobPlan
  /** Time until the next step is due. */
  nextMs: number | undefined
}

/**
 * Starts a generation of a job. A run in progress continues with its own generation, because only its node can tell how it ends. The history is
 * retained.
 */
export function beginJob(deployment: Deployment, wallMs: number, before: JobPlan | undefined): JobPlan {
  const { generation, job } = deployment
  assert(job, 'the deployment must be a job')
  const started = {
    generation,
    ...(job.kind === 'cron' && due(job.schedule, job.timeZone, wallMs)),
    ended: before?.ended ?? [],
  }
  if (!before?.run || !isJobRunning(before)) return { ...started, ...firstRun(deployment, wallMs) }
  const continued: JobPlan = {
    ...started,
    run: before.run,
    ...(before.leftOut !== undefined && { leftOut: before.leftOut }),
    ...(job.kind === 'once' && { handOver: 'finish' }),
  }
  return before.handOver === 'stop' ? dueNow(continued, wallMs) : continued
}

/** A one-off job has one run for each generation. A cron job has none until it is due. */
function firstRun({ generation, job }: Deployment, wallMs: number): Pick<JobPlan, 'run'> {
  return job?.kind === 'once' ? { run: { id: runIdOf(generation, wallMs), atMs: wallMs, slots: [] } } : {}
}

/**
 * Rebuilds a job's state from its nodes' plans after the coordinator has lost its own state. Runs in progress continue, and runs that became
 * due in the meantime are not repeated.
 */
export function resumeJob(
  { generation, job }: Deployment,
  nodes: readonly { nodeId: NodeId; runId?: string }[],
  wallMs: number,
  before: JobPlan | undefined,
): JobPlan {
  assert(job, 'the deployment must be a job')
  const [, atMs = String(wallMs)] = nodes.find(({ runId }) => runId !== undefined)?.runId?.split('-') ?? []
  // If a node's plan contains the job but no run, that node has already completed its run.
  const slots = nodes
    .filter(({ runId }) => runId !== undefined || job.kind === 'once')
    .map(({ nodeId, runId }): JobSlot => {
      const attempt = Number(runId?.split('-')[2] ?? 1)
      return { ...newSlot(nodeId, wallMs), attempt, state: runId === undefined ? 'succeeded' : 'running' }
    })
  return {
    generation,
    ...(job.kind === 'cron' && due(job.schedule, job.timeZone, wallMs)),
    ...(slots.length > 0 && { run: { id: runIdOf(generation, Number(atMs)), atMs: Number(atMs), slots } }),
    ended: before?.ended ?? [],
  }
}

/**
 * Whether the job has finished, so that it no longer needs any node. A job that runs on every node never finishes, because more nodes may
 * join.
 */
export function isJobFinished({ run }: JobPlan, { job, count }: Deployment): boolean {
  return job?.kind === 'once' && count !== 'every' && run !== undefined && run.slots.length >= count && hasFinished(run)
}

/**
 * Makes a run of the job due immediately, and stops any run in progress. The normal schedule resumes after that run. A one-off job is always
 * due already.
 */
export function dueNow(job: JobPlan, wallMs: number): JobPlan {
  return {
    ...job,
    ...(job.nextRunMs !== undefined && { nextRunMs: wallMs }),
    ...(isJobRunning(job) && { handOver: 'stop' }),
  }
}

/** Whether a run is executing, as opposed to waiting for a retry. */
export function isJobRunning({ run }: JobPlan): boolean {
  return run?.slots.some(({ state }) => state === 'running') ?? false
}

/** Returns the state of the current or most recent run. */
export function jobProgress({ run }: JobPlan): JobProgress {
  if (!run || run.slots.length === 0) return 'due'
  if (!hasFinished(run)) return 'running'
  return run.slots.every(({ state }) => state === 'succeeded') ? 'succeeded' : 'failed'
}

/** Returns the ID of the run that the node should be executing. Each attempt has its own ID. */
export function jobRunOn({ run, handOver }: JobPlan, nodeId: NodeId): string | undefined {
  if (handOver === 'stop') return undefined
  const slot = run?.slots.find((slot) => slot.nodeId === nodeId && slot.state === 'running')
  return run && slot && attemptIdOf(run, slot)
}

/**
 * Advances a job: reads the nodes' reports, starts due runs and retries failed attempts. Runs that become due while another is in progress are
 * skipped. Any number of missed runs results in a single catch-up run.
 */
export function stepJob(before: JobPlan, input: JobInput): JobStep {
  const job = structuredClone(before)
  if (job.run) for (const slot of job.run.slots) settle(job, job.run, slot, input)
  correctLost(job, input)
  if (job.handOver && !isJobRunning(job)) {
    delete job.handOver
    delete job.run
    Object.assign(job, firstRun(input.deployment, input.wallMs))
  }
  undoLeap(job, input)
  plausibleAtMs.set(job, input.wallMs)
  if (input.heldBy === undefined && !job.handOver) {
    startDue(job, input)
    if (job.run) fillOnce(job.run, input)
    if (job.run) for (const slot of job.run.slots) retry(job.run, slot, input)
  }
  return { job, nextMs: nextStepMs(job, input) }
}

/** When the time of each job's next run was last found plausible. Evaluating a schedule is slow. */
const plausibleAtMs = new WeakMap<JobPlan, number>()

/** Returns the time until the next step of a cron job for which {@link stepJob} has nothing to do, or else undefined. */
export function idleJobMs(job: JobPlan, wallMs: number, report: JobInput['report']): number | undefined {
  const { run, nextRunMs: dueMs = wallMs, handOver, ended } = job
  if (dueMs <= wallMs || handOver || (run && !hasFinished(run))) return undefined
  if (wallMs < (plausibleAtMs.get(job) ?? Infinity)) return undefined
  if (ended.some((attempt) => hasSucceededAfterAll(attempt, report))) return undefined
  return Math.min(dueMs - wallMs, CLOCK_CHECK_MS_MAX)
}

function hasSucceededAfterAll({ runId, nodeId, state }: JobAttempt, report: JobInput['report']): boolean {
  const reported = state === 'failed' ? report(nodeId)?.run : undefined
  return reported?.id === runId && reported.state === 'succeeded'
}

/** Records the result of an attempt. */
function settle(job: JobPlan, run: JobRun, slot: JobSlot, input: JobInput): void {
  if (slot.state === 'waiting') slot.waitMs = Math.max(0, slot.waitMs - input.elapsedMs)
  if (slot.state !== 'running') return
  const report = input.report(slot.nodeId)
  const own = report?.run?.id === attemptIdOf(run, slot) ? report.run : undefined
  const refusal = own ? undefined : input.planFailure(slot.nodeId)
  const hasNotStarted = !own && report?.generation === input.generationOn(slot.nodeId)
  if (input.isGone(slot.nodeId)) endAttempt(job, run, slot, { state: 'failed', exit: `${slot.nodeId} was lost` }, input)
  else if (own && own.state !== 'running') endAttempt(job, run, slot, { ...own, state: own.state }, input)
  else if (input.hasLostContainer?.(slot.nodeId)) {
    endAttempt(job, run, slot, { state: 'failed', exit: `the container engine of ${slot.nodeId} is down` }, input)
  } else if (hasNotStarted && report.failure !== undefined) {
    endAttempt(job, run, slot, { state: 'failed', exit: report.failure }, input)
  } else if (hasNotStarted && job.handOver === 'stop' && report.generation === job.generation) {
    endAttempt(job, run, slot, { state: 'failed', exit: 'cancelled before it started' }, input)
  } else if (refusal !== undefined && input.wallMs - slot.startedAtMs >= REFUSED_MS) {
    endAttempt(job, run, slot, { state: 'failed', exit: `${slot.nodeId} did not accept its plan: ${refusal}` }, input)
  }
}

/** Corrects the record of an attempt that was given up with its node, if the node returns and reports that it succeeded. */
function correctLost({ ended, run }: JobPlan, input: JobInput): void {
  for (const [i, attempt] of ended.entries()) {
    if (!hasSucceededAfterAll(attempt, (nodeId) => input.report(nodeId))) continue
    const { runId, atMs, nodeId } = attempt
    ended[i] = { runId, atMs, nodeId, state: 'succeeded' }
    const slot = run?.slots.find((each) => each.nodeId === nodeId && attemptIdOf(run, each) === runId)
    if (!slot) continue
    slot.state = 'succeeded'
    delete slot.exit
  }
}

function endAttempt(
  job: JobPlan,
  run: JobRun,
  slot: JobSlot,
  { state, exit, exitCode }: Pick<JobAttempt, 'state' | keyof JobExit>,
  { deployment }: JobInput,
): void {
  delete slot.exit
  delete slot.exitCode
  Object.assign(slot, exit !== undefined && { exit }, exitCode !== undefined && { exitCode })
  job.ended = [attemptOf(run, slot, state), ...job.ended].slice(0, JOB_HISTORY_MAX)
  const retries = deployment.job?.retries ?? 0
  const isRetried = state === 'failed' && slot.attempt <= retries
  slot.state = isRetried ? 'waiting' : state
  if (isRetried) slot.waitMs = backoffMs(RETRY, slot.attempt)
}

/** Recomputes the time of the next run if that time was calculated while the clock was wrongly set far into the future. */
function undoLeap(job: JobPlan, { deployment, wallMs }: JobInput): void {
  const rule = deployment.job
  if (rule?.kind !== 'cron' || job.nextRunMs === undefined) return
  if (job.nextRunMs <= wallMs + SET_BACK_MS_MAX) return
  const firstMs = nextRunMs(rule.schedule, rule.timeZone, wallMs)
  const secondMs = firstMs && nextRunMs(rule.schedule, rule.timeZone, firstMs)
  if (firstMs && secondMs && job.nextRunMs > secondMs + SET_BACK_MS_MAX) job.nextRunMs = firstMs
}

function startDue(job: JobPlan, { deployment, wallMs, targets }: JobInput): void {
  const rule = deployment.job
  if (rule?.kind !== 'cron' || job.nextRunMs === undefined || wallMs < job.nextRunMs) return
  if (!job.run || hasFinished(job.run)) {
    // If no node is available, the run stays due and starts later.
    if (targets.size === 0) return
    // A run with this timestamp may already have started while the clock was set ahead. Add 1 ms in that case, because run IDs must be unique.
    const atMs = job.run?.atMs === job.nextRunMs ? job.nextRunMs + 1 : job.nextRunMs
    const slots = [...targets].sort().map((nodeId) => newSlot(nodeId, wallMs))
    job.run = { id: runIdOf(job.generation, atMs), atMs, slots }
    delete job.leftOut
  } else job.leftOut = (job.leftOut ?? 0) + 1
  delete job.nextRunMs
  Object.assign(job, due(rule.schedule, rule.timeZone, wallMs))
}

/** Assigns a one-off job to its nodes, including nodes that join later. */
function fillOnce(run: JobRun, { deployment, targets, wallMs }: JobInput): void {
  if (deployment.job?.kind !== 'once') return
  const max = deployment.count === 'every' ? Number.POSITIVE_INFINITY : deployment.count
  const has = new Set(run.slots.map(({ nodeId }) => nodeId))
  for (const nodeId of [...targets].sort()) {
    if (run.slots.length >= max) return
    if (!has.has(nodeId)) run.slots.push(newSlot(nodeId, wallMs))
  }
}

function retry(run: JobRun, slot: JobSlot, { deployment, targets, wallMs }: JobInput): void {
  if (slot.state !== 'waiting' || slot.waitMs > 0) return
  if (!targets.has(slot.nodeId)) {
    // A job that runs on every node is only retried on the same node. Other jobs move to any selected node that is not already part of this
    // run.
    if (deployment.count === 'every') {
      slot.state = 'failed'
      return
    }
    const free = [...targets].sort().find((nodeId) => run.slots.every((other) => other.nodeId !== nodeId))
    if (free === undefined) return
    slot.nodeId = free
  }
  slot.attempt++
  slot.state = 'running'
  slot.startedAtMs = wallMs
  delete slot.exit
  delete slot.exitCode
}

function newSlot(nodeId: NodeId, wallMs: number): JobSlot {
  return { nodeId, attempt: 1, state: 'running', waitMs: 0, startedAtMs: wallMs }
}

function hasFinished(run: JobRun): boolean {
  return run.slots.every(({ state }) => state === 'succeeded' || state === 'failed')
}

function attemptOf(run: JobRun, slot: JobSlot, state: 'succeeded' | 'failed'): JobAttempt {
  const { nodeId, startedAtMs, exit, exitCode } = slot
  return {
    runId: attemptIdOf(run, slot),
    atMs: startedAtMs,
    nodeId,
    state,
    ...(exit !== undefined && { exit }),
    ...(exitCode !== undefined && { exitCode }),
  }
}

function runIdOf(generation: number, atMs: number): string {
  return `${generation}-${atMs}`
}

function attemptIdOf({ id }: JobRun, { attempt }: JobSlot): string {
  return `${id}-${attempt}`
}

function due(schedule: string, timeZone: string, wallMs: number): { nextRunMs?: number } {
  const nextMs = nextRunMs(schedule, timeZone, wallMs)
  return nextMs === undefined ? {} : { nextRunMs: nextMs }
}

function nextStepMs(job: JobPlan, input: JobInput): number | undefined {
  const { wallMs } = input
  const slots = job.run?.slots ?? []
  const dueMs = slots.filter(({ state, waitMs }) => state === 'waiting' && waitMs > 0).map(({ waitMs }) => waitMs)
  for (const { nodeId, state, startedAtMs } of slots) {
    const restMs = startedAtMs + REFUSED_MS - wallMs
    if (state === 'running' && restMs > 0 && input.planFailure(nodeId) !== undefined) dueMs.push(restMs)
  }
  if (job.nextRunMs !== undefined && job.nextRunMs > wallMs)
    dueMs.push(Math.min(job.nextRunMs - wallMs, CLOCK_CHECK_MS_MAX))
  return dueMs.length > 0 ? Math.min(...dueMs) : undefined
}
