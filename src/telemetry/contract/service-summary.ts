import { actorName } from '../../base/text/actor-name.ts'
import { isoTime } from '../../base/time.ts'
import type { DeploymentStatus } from '../../deploy/contract/deployment.ts'
import type { ClusterServiceState } from './cluster-service.ts'
import type { ProblemGroup } from './problem.ts'

type Summary = Pick<ClusterServiceState, 'summary' | 'summary_at' | 'tone'>
type Counted = Pick<ClusterServiceState, 'status' | 'wanted' | 'running' | 'healthy' | 'instances'>
type Tone = Summary['tone']

const COPY_TONES = {
  changing: 'busy',
  unprotected: 'warn',
  'no-standby': 'bad',
  'no-primary': 'bad',
  down: 'bad',
  degraded: 'warn',
  full: 'warn',
} as const

const STATUS_TONES: Readonly<Record<Counted['status'], Tone>> = {
  lost: 'bad',
  failing: 'bad',
  failed: 'bad',
  degraded: 'warn',
  starting: 'busy',
  updating: 'busy',
  'partly stopped': 'off',
  healthy: 'ok',
  job: 'ok',
  stopped: 'off',
}

/** What is said of a service whose instances are all healthy, by the cause of its problem. */
const PROBLEM_NOTES: Partial<Record<ProblemGroup['cause'], string>> = {
  'service-backup': 'backup problem',
  'project-limit': 'project over limit',
  slow: 'slow',
  'requests-failing': 'requests fail',
  'route-failing': 'requests fail',
  'page-failing': 'requests fail',
  'calls-failing': 'calls fail',
  'log-errors': 'logs errors',
  'tasks-dead-lettered': 'tasks failed',
  'trial-failed': 'trial failed',
}

/** Puts a service's state in a few words, and chooses their colour. The first rule that applies wins. */
export function summaryOf(service: Counted, deployed?: DeploymentStatus, problem?: ProblemGroup): Summary {
  const problemTone = problem && (problem.severity === 'error' ? 'bad' : 'warn')
  if (deployed?.deployment.isStopped) return { tone: 'off', summary: `stopped by ${actorName(deployed.deployment.by)}` }
  if (deployed?.job) return jobSummary(deployed.job, problemTone)

  const { status, wanted, healthy } = service
  const counts = copiesText(deployed) ?? `${healthy} of ${wanted}`
  if (status === 'updating') return { tone: 'busy', summary: `${counts}, deploying` }
  if (status === 'failed') return { tone: 'bad', summary: 'failed to start' }
  if (wanted === 0 && status !== 'lost') return { tone: problemTone ?? 'off', summary: 'stopped' }

  const copyProblem =
    (deployed?.deployment.database?.copies && deployed.replication?.problem) || deployed?.bucket?.problem
  if (copyProblem) return { tone: COPY_TONES[copyProblem.kind], summary: counts }

  // The problem of a node does not colour a service that still runs elsewhere.
  const isOwn = problem?.service !== undefined
  const tone = (isOwn && problemTone) || STATUS_TONES[status]
  const notes = instanceNotes(service, deployed)
  if (problem && isOwn && notes.length === 0)
    notes.push(problem.is_restarting ? 'restarting' : (PROBLEM_NOTES[problem.cause] ?? 'has a problem'))
  return { tone, summary: [counts, ...notes].join(', ') }
}

/** Counts the instances that are not healthy, by state. Those that have been replaced are no longer worth a mention. */
function instanceNotes({ wanted, healthy, instances }: Counted, deployed: DeploymentStatus | undefined): string[] {
  if (healthy >= wanted && deployed?.deployment.count !== 'every') return []

  const others = instances.filter(({ state }) => state !== 'healthy')
  const notes = [...Map.groupBy(others, ({ state }) => state)].map(([state, { length }]) => `${length} ${state}`)
  const missing = wanted - instances.length
  return missing > 0 ? [...notes, `${missing} missing`] : notes
}

/** Counts the working copies of a replicated database or bucket. */
function copiesText(deployed: DeploymentStatus | undefined): string | undefined {
  const { deployment, bucket, replication } = deployed ?? {}
  const wanted = deployment?.bucket?.copies ?? deployment?.database?.copies
  const copies: readonly { state: string }[] | undefined = bucket?.copies ?? replication?.copies
  if (!wanted || !copies) return undefined

  const working = copies.filter(({ state }) => state === 'serving' || state === 'streaming')
  return `${working.length} of ${wanted} copies`
}

function jobSummary({ nextRunMs, runs: [last] }: NonNullable<DeploymentStatus['job']>, problemTone?: Tone): Summary {
  const at = (tone: Tone, summary: string, atMs: number): Summary => ({ tone, summary, summary_at: isoTime(atMs) })

  if (last?.state === 'running') return at(problemTone ?? 'busy', 'running since', last.atMs)
  if (last?.state === 'failed') return at(problemTone ?? 'warn', 'last run failed', last.atMs)
  if (nextRunMs !== undefined) return at(problemTone ?? (last ? 'ok' : 'off'), 'next run', nextRunMs)
  return last ? at('ok', 'succeeded', last.atMs) : { tone: 'off', summary: 'has not run yet' }
}
