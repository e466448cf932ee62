import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { z } from 'zod'
import { PROBLEM, PROBLEM_CAUSE, PROBLEM_PARTS, type ProblemSource } from './problem.ts'
import { TIMELINE_EVENT } from './timeline-schemas.ts'
import type { ClusterFigures } from './dashboard-source.ts'
import type { Timeline } from './timeline.ts'
import type { LogReader } from './log-line.ts'

export const WHY_KINDS = ['service', 'node', 'host'] as const
export type WhyKind = (typeof WHY_KINDS)[number]

/** The diagnosis returned by `p2p why`. */
export const WHY_ANSWER = z
  .object({
    kind: z.enum(WHY_KINDS),
    name: z.string(),
    state: describe(
      z.enum(['well', 'degraded', 'down', 'stopped']),
      '`stopped` means that a user deliberately stopped the service, node or host',
    ),
    summary: describe(z.string(), 'The current state, in one or two sentences'),
    cause: describe(
      z
        .object({
          code: describe(PROBLEM_CAUSE, 'The cause code, as in the status and the alerts'),
          what: describe(
            z.enum([
              'out-of-memory',
              'health-check',
              'exit',
              'limit',
              'deploy',
              'node',
              'certificate',
              'disk',
              'stopped',
              'errors',
              'placement',
              'data',
              'gateway',
              'dns',
              'tasks',
            ]),
            'Category of the cause',
          ),
          instance: describe(
            z.object({ node_id: z.string(), reason: z.string() }).optional(),
            'The node and the reported reason, if the cause is a failed instance',
          ),
          text: z.string(),
          since: describe(z.iso.datetime().optional(), 'When the cause occurred'),
        })
        .optional(),
      'The most likely cause; absent if there is no current or recent problem',
    ),
    parts: describe(PROBLEM_PARTS.optional(), 'The cause and the remedy, in parts. Present if there is a cause'),
    problem_id: describe(z.string().optional(), 'The one of `problems` that `cause` explains'),
    problems: describe(z.array(PROBLEM), 'Its current problems, worst first'),
    before: describe(z.array(TIMELINE_EVENT), 'Events leading up to the cause, newest first'),
    logs: describe(
      z.array(
        z.object({
          timestamp: z.iso.datetime(),
          node_id: z.string(),
          level: z.string(),
          logger_name: z.string(),
          message: z.string(),
        }),
      ),
      'The latest relevant log lines, oldest first',
    ),
    remedy: describe(z.string().optional(), 'Suggested fix'),
  })
  .register(SCHEMA_DOCS, { id: 'WhyAnswer' })
export type WhyAnswer = z.infer<typeof WHY_ANSWER>
export type WhyCategory = NonNullable<WhyAnswer['cause']>['what']

export const WHY_ANSWERS = z.object({ answers: z.array(WHY_ANSWER) })

export interface WhyOptions {
  /** Whether the diagnosis may send network probes to check that a host is reachable. */
  mayProbe?: boolean
  /** The hostname and path to probe, which may be one of many that the host serves. */
  requested?: string
  /** Replaces the cluster's own sources, for a caller who may view only a part of them. */
  sources?: { dashboard?: ClusterFigures; problems?: ProblemSource; timeline?: Timeline; logs?: LogReader }
}

/** Diagnoses problems from the coordinator's data. */
export interface WhySource {
  /** @returns undefined if there is no current or historical record of the service, node or host */
  why(kind: WhyKind, name: string, options?: WhyOptions): Promise<WhyAnswer | undefined>
  /** Explains several services, and reads what they have in common only once. Leaves out those that are unknown. */
  whyServices(names: readonly string[], options: WhyOptions): Promise<WhyAnswer[]>
}
