import type { ApiDeploymentStatus } from '../../../src/api/types.ts'
import { shortTime } from '../components/format.ts'
import type { Tone } from '../components/tone.ts'
import { actorName } from '../components/visible-text.ts'
import type { ServiceSummary } from './cluster-view.ts'
import { isQuiet, type Problem, problemOfService } from './problems.ts'

/** View model of a service: the stats from its nodes, its deployment and any problem. */
export interface ShownService extends ServiceSummary {
  status: ApiDeploymentStatus | undefined
  trouble: Problem | undefined
  isBuiltIn: boolean
  tone: Tone
  /** Status label, such as `0 of 2, down`. */
  word: string
  /** Why the service is unhealthy, or empty if it is healthy. */
  reason: string
}

const COPY_TONES = {
  changing: 'busy',
  unprotected: 'warn',
  'no-standby': 'bad',
  'no-primary': 'bad',
  down: 'bad',
  degraded: 'warn',
  full: 'warn',
} as const

type ShownState = Pick<ShownService, 'tone' | 'word'>

interface Facts {
  services: readonly ServiceSummary[]
  deployments: readonly ApiDeploymentStatus[]
  troubles: readonly Problem[]
  isBuiltIn: (name: string) => boolean
  nowMs: number
}

/** Returns all services sorted by name, including those that no node is running. */
export function shownServices({ services, deployments, troubles, isBuiltIn, nowMs }: Facts): ShownService[] {
  const statuses = new Map(deployments.map((status) => [status.deployment.service, status]))
  const known = new Set(services.map(({ name }) => name))
  const missing = deployments.filter(({ deployment }) => !known.has(deployment.service)).map(summaryOf)
  return [...services, ...missing]
    .map((summary) => {
      const status = statuses.get(summary.name)
      const trouble = problemOfService(troubles, summary.name)
      const state = stateOf(summary, status, trouble, nowMs)
      const reason = state.tone === 'bad' || state.tone === 'warn' ? reasonOf(status, trouble) : ''
      return { ...summary, status, trouble, isBuiltIn: isBuiltIn(summary.name), ...state, reason }
    })
    .sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }))
}

function summaryOf({ deployment, wanted, running, healthy }: ApiDeploymentStatus): ServiceSummary {
  return { name: deployment.service, wanted, running, healthy, versions: [deployment.version], nodes: [] }
}

/** Returns the nodes that have an instance of a service, or its data. */
export function nodesOf({ nodes, status }: ShownService): string[] {
  const running = status?.instances.map(({ node_id: nodeId }) => nodeId) ?? nodes
  return [...new Set([...running, ...(status?.data?.node_ids ?? [])])].sort()
}

/** Whether the service needs attention. */
export function isUnhealthy({ tone, trouble, isBuiltIn }: ShownService): boolean {
  // Built-in services lose instances whenever a node is down. That is reported as a problem of the node, not of the service.
  if (isBuiltIn && trouble?.service === undefined) return false
  return (tone === 'bad' || tone === 'warn') && !(trouble && isQuiet(trouble))
}

/** Chooses a service's status label and its colour. The first rule that applies wins. */
function stateOf(
  summary: ServiceSummary,
  status: ApiDeploymentStatus | undefined,
  trouble: Problem | undefined,
  nowMs: number,
): ShownState {
  if (status?.deployment.is_stopped) return { tone: 'off', word: `stopped by ${actorName(status.deployment.by)}` }
  if (status?.job) return jobState(status.job, trouble, nowMs)

  const counts = countsText(summary, status)
  const rollout = status?.rollout?.state
  if (rollout === 'running') return { tone: 'busy', word: `${counts}, deploying` }
  if (rollout === 'failed' && summary.running === 0) return { tone: 'bad', word: 'failed to start' }
  if (summary.wanted === 0) return { tone: trouble?.tone ?? 'off', word: 'stopped' }

  const copyProblem = replicationOf(status)?.problem ?? status?.bucket?.problem
  if (copyProblem) return { tone: COPY_TONES[copyProblem.kind], word: counts }

  if (trouble) return problemState(summary, trouble, counts)
  return { tone: healthTone(summary), word: counts }
}

/** Returns the state of a database's copies, if its deployment asks for any. */
function replicationOf(status: ApiDeploymentStatus | undefined): ApiDeploymentStatus['replication'] {
  return status?.deployment.database?.copies ? status.replication : undefined
}

/** Counts the healthy instances, or the working copies of a replicated database or bucket. */
function countsText({ healthy, wanted }: ServiceSummary, status: ApiDeploymentStatus | undefined): string {
  const bucketCopies = status?.deployment.bucket?.copies
  const serving = status?.bucket?.copies.filter(({ state }) => state === 'serving')
  if (bucketCopies && serving) return `${serving.length} of ${bucketCopies} copies`

  const replication = replicationOf(status)
  if (!replication) return `${healthy} of ${wanted}`

  const working = replication.copies.filter(({ state }) => state === 'serving' || state === 'streaming')
  return `${working.length} of ${status?.deployment.database?.copies} copies`
}

function healthTone({ healthy, wanted }: ServiceSummary): Tone {
  if (healthy >= wanted) return 'ok'
  return healthy === 0 ? 'bad' : 'warn'
}

/** Returns the state of a service that has a problem of its own, or is affected by another one. */
function problemState(summary: ServiceSummary, trouble: Problem, counts: string): ShownState {
  const { healthy, wanted } = summary
  const isServiceProblem = trouble.service !== undefined

  if (healthy < wanted || trouble.is_restarting) {
    // If the problem is a failed node, a service that still runs on other nodes gets a warning rather than an error.
    const tone = !isServiceProblem && healthy > 0 ? 'warn' : trouble.tone
    return { tone, word: `${counts}, ${instanceProblemText(summary, trouble)}` }
  }

  if (trouble.cause === 'service-backup') return { tone: trouble.tone, word: `${counts}, backup problem` }
  if (trouble.cause === 'project-limit') return { tone: trouble.tone, word: `${counts}, project over limit` }
  if (trouble.cause === 'slow') return { tone: trouble.tone, word: `${counts}, slow` }
  // All instances are running, but their requests or calls are failing.
  if (isServiceProblem) return { tone: trouble.tone, word: `${counts}, failing` }
  return { tone: 'ok', word: counts }
}

function instanceProblemText({ wanted, running, healthy }: ServiceSummary, trouble: Problem): string {
  if (trouble.is_restarting) return 'restarting'
  if (healthy === 0) return 'down'
  if (running < wanted) return `${wanted - running} missing`
  return `${wanted - healthy} failing`
}

function jobState(
  { next_run_ms: next, runs }: NonNullable<ApiDeploymentStatus['job']>,
  trouble: Problem | undefined,
  nowMs: number,
): ShownState {
  const [last] = runs
  if (last?.state === 'running') {
    // A job run that is stuck prevents the next run from starting.
    const tone = trouble ? trouble.tone : 'busy'
    return { tone, word: `running since ${shortTime(last.at_ms, nowMs)}` }
  }
  if (last?.state === 'failed')
    return { tone: trouble?.tone ?? 'warn', word: `last run failed, ${shortTime(last.at_ms, nowMs)}` }
  if (next !== undefined)
    return { tone: trouble?.tone ?? (last ? 'ok' : 'off'), word: `next run ${shortTime(next, nowMs)}` }
  return last
    ? { tone: 'ok', word: `succeeded, ${shortTime(last.at_ms, nowMs)}` }
    : { tone: 'off', word: 'has not run yet' }
}

function reasonOf(status: ApiDeploymentStatus | undefined, trouble: Problem | undefined): string {
  const run = status?.job?.runs[0]
  const exit = run?.state === 'failed' ? run.exit : undefined
  return (
    status?.replication?.problem?.text ||
    trouble?.detail ||
    exit ||
    status?.rollout?.reason ||
    status?.problems[0] ||
    ''
  )
}
