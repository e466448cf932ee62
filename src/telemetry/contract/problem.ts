import { z } from 'zod'
import { FAILURE_CAUSES } from '../../base/services/failure-cause.ts'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { EVENT_SEVERITIES } from './timeline.ts'

export const PROBLEM_CAUSE = z
  .enum([
    ...FAILURE_CAUSES,
    'unknown',
    'calls-failing',
    'moving',
    'data-split',
    'data-outside-volume',
    'data-in-memory',
    'database-copies',
    'database-lock',
    'database-connections',
    'bucket',
    'collation',
    'job-failed',
    'job-stuck',
    'node-down',
    'node-suspect',
    'node-left',
    'node-silent',
    'node-duplicate',
    'engine-down',
    'container-signals',
    'no-path',
    'indirect-path',
    'clock',
    'no-sandbox',
    'open-port',
    'stale-installation',
    'needs-reboot',
    'docker-update',
    'log-errors',
    'node-certificate',
    'server-certificate',
    'host-certificate',
    'certificate-pending',
    'no-gateway',
    'gateway-down',
    'gateway-crashed',
    'gateway-outdated',
    'dns',
    'service-missing',
    'no-instance',
    'requests-failing',
    'page-failing',
    'route-failing',
    'route-regressed',
    'slow',
    'trial-failed',
    'tasks-dead-lettered',
    'tasks-backlog',
    'tasks-on-drained-node',
    'tasks-on-lost-node',
    'tasks-unavailable',
    'inherited-access',
    'backup',
    'service-backup',
    'no-service-backup',
    'backup-beside-data',
    'copies-possible',
    'project-limit',
    'cluster-limit',
    'image-advisory',
    'nodejs-advisory',
    'newer-build',
    'repository',
    'coordinator',
    'alert-delivery',
  ])
  .register(SCHEMA_DOCS, { id: 'ProblemCause', description: 'Later releases may add codes' })
export type ProblemCause = z.infer<typeof PROBLEM_CAUSE>

/** Worst first. */
export const IMPACTS = ['site-down', 'service-down', 'site-degraded', 'indirect'] as const

export const PROBLEM_PARTS = z
  .object({
    symptom: describe(z.string().optional(), 'What is wrong, if there is more to say than the title does'),
    reason: describe(z.string().optional(), 'The cause, in words'),
    evidence: describe(z.array(z.string()), 'What was measured or logged, one fact in each item'),
    next_step: describe(z.string(), 'The one thing to do first'),
    advice: describe(z.string().optional(), 'The rest of the remedy'),
    trace_id: describe(z.string().optional(), 'A kept trace that shows the problem'),
  })
  .register(SCHEMA_DOCS, {
    id: 'ProblemParts',
    description: 'The text of `detail` and `remedy`, in parts',
  })
export type ProblemParts = z.infer<typeof PROBLEM_PARTS>

/** Something that is wrong in the cluster now. Alerts, `p2p status`, `p2p why` and the dashboard all present this type. */
export const PROBLEM = z
  .object({
    id: describe(z.string(), 'Stable for as long as the problem lasts. Its alert has the same ID'),
    cause: PROBLEM_CAUSE,
    subject: z.object({ kind: z.enum(['host', 'service', 'node', 'cluster']), name: z.string() }),
    impact: describe(z.enum(IMPACTS), 'The effect on visitors'),
    severity: z.enum(EVENT_SEVERITIES),
    title: z.string(),
    brief: describe(
      z.string().optional(),
      'The title without the name of the service or node, for display next to that name',
    ),
    detail: z.string(),
    node_id: z.string().optional(),
    service: z.string().optional(),
    host: describe(z.string().optional(), 'The host that clients cannot reach'),
    is_of_preview: describe(z.boolean().optional(), 'Such a problem raises no alert, and leaves the cluster healthy'),
    remedy: z.string(),
    parts: PROBLEM_PARTS.optional(),
    since: z.iso.datetime(),
    caused_by: describe(z.string().optional(), 'ID of the problem that explains this one'),
  })
  .register(SCHEMA_DOCS, { id: 'ClusterProblem' })
export type Problem = z.infer<typeof PROBLEM>

/** A problem together with its consequences and the other problems of the same service. Impact and severity are the worst of them all. */
export const PROBLEM_GROUP = PROBLEM.extend({
  headline: describe(z.string(), 'For example, `payments is down`'),
  note: describe(z.string(), 'The headline without the name of its subject'),
  is_restarting: describe(z.boolean(), 'Whether the service is in a crash loop'),
  ids: describe(z.array(z.string()), 'IDs of all problems in the group'),
  services: describe(z.array(z.string()), 'Affected services'),
  hosts: describe(z.array(z.string()), 'Affected hosts'),
  nodes: describe(z.array(z.string()), 'Nodes on which the problem occurs'),
}).register(SCHEMA_DOCS, { id: 'ProblemGroup' })
export type ProblemGroup = z.infer<typeof PROBLEM_GROUP>

/** What a problem of a machine, a gateway or a DNS zone means for some services. Their members read these words instead of the problem's. */
export interface Effect {
  services: readonly string[]
  /** The projects whose redirects are affected. A redirect has no service. */
  projects?: readonly string[]
  /** Set if only this hostname is affected. */
  hostname?: string
  title?: string
  detail?: string
  remedy?: string
}

/** A problem as its detector reports it. The cluster's list adds the subject, and any start time or remedy that is missing. */
export interface Finding extends Omit<Problem, 'subject' | 'impact' | 'remedy' | 'parts' | 'since' | 'caused_by'> {
  impact?: Problem['impact']
  /** What is wrong, in one sentence. If the title says it all, this repeats `reason`. */
  detail: string
  /** The cause, in one sentence. */
  reason?: string | undefined
  /** What was measured or logged, one fact in each item. Nothing is ruled out unless it was measured. */
  evidence?: readonly string[] | undefined
  /** Replaces the cause's usual remedy. The text up to its first `p2p` command is the next step, so the best step goes first. */
  remedy?: string | undefined
  sinceMs?: number | undefined
  /** The service without which the problem cannot be seen, such as the database that holds some tasks. */
  seenThrough?: string | undefined
  /** Set if the problem is about one route of its host. */
  route?: string | undefined
  /** IDs of the problems that would explain this one. */
  causedBy?: readonly string[]
  /** For the certificate of a host: the service behind it. */
  servedBy?: string | undefined
  effects?: readonly Effect[]
  /** For a machine's problem that describes one project's data: what every project on the machine reads instead. */
  forOthers?: Pick<Effect, 'detail' | 'remedy'>
  /** All nodes on which the problem occurs, if there may be several. */
  nodes?: readonly string[]
  /** Marks a problem that usually clears within seconds. It is informational until it has lasted longer. */
  isTransient?: boolean
}

export interface ProblemList {
  /** Worst first. Includes informational items. */
  all: Problem[]
  /** Worst first. The cluster is healthy if there are none. */
  groups: ProblemGroup[]
  /** By the ID of a problem that has no service or host of its own. */
  effects?: ReadonlyMap<string, readonly Effect[]>
}

/** The leader's list of problems. */
export interface ProblemSource {
  list(): ProblemList
}
