import { z } from 'zod'
import type { Internal } from '../../base/json/field-names.ts'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { MINUTE_MS } from '../../base/time.ts'

/* A revision is on trial for a while after its deploy has succeeded. See docs/adr/0075-trials.md. */

export const TRIAL_MS = 10 * MINUTE_MS

export const UNDO_MODE = z.enum(['auto', 'manual'])

export const FAILED_TRIAL = z
  .object({
    at_ms: z.number(),
    service: z.string(),
    host: describe(z.string().optional(), 'Set if a route failed'),
    route: describe(z.string().optional(), 'That route, such as `POST /checkout`, if it was recorded'),
    method: describe(z.string().optional(), 'Set if the calls or tasks of a method failed'),
    is_of_page: describe(z.literal(true).optional(), 'Set if a page failed its check when the deploy ended'),
    is_logged: describe(z.literal(true).optional(), "Set if errors have replaced a worker's other log lines"),
    title: describe(z.string(), 'What failed. It quotes nothing that the app has logged'),
    detail: z.string(),
    not_undone: describe(z.string().optional(), 'Why the cluster has not undone it despite `undo: auto`'),
    undone_by: describe(z.int().optional(), 'The revision that has undone it'),
    remedy: describe(z.string(), 'The step that undoes this change, or what has become of it'),
  })
  .register(SCHEMA_DOCS, { id: 'FailedTrial' })

export type FailedTrial = Internal<typeof FAILED_TRIAL>

export const TRIAL = z
  .object({
    revision: z.int(),
    failed_trial: FAILED_TRIAL.optional(),
    suspicion: describe(
      z.string().optional(),
      'What has been failing since its rollout began, unless the trial has failed',
    ),
    is_undecided: describe(
      z.boolean(),
      'Whether a deploy should wait for more evidence. It is false after two minutes',
    ),
  })
  .register(SCHEMA_DOCS, { id: 'Trial' })

/** What the leader has seen of a revision that has not failed its trial. */
export interface TrialOutlooks {
  outlook(project: string, revision: number): Promise<Pick<Internal<typeof TRIAL>, 'suspicion' | 'isUndecided'>>
}

/** The part of a failed trial that is stored. The rest follows from later revisions. */
export interface TrialFailure extends Omit<FailedTrial, 'undoneBy' | 'remedy'> {
  /** `due` until the cluster has tried to undo it. `doubted` while one client may have caused all the evidence. */
  autoUndo?: 'due' | 'doubted' | undefined
}

/**
 * A site that failed while a revision ran, without the evidence that blames the revision for it. Users see a failed trial,
 * and a rollback skips the revision, but the cluster undoes nothing. See docs/adr/0124-results-that-stay.md.
 */
export interface SiteFailure extends Omit<FailedTrial, 'undoneBy' | 'remedy' | 'notUndone'> {
  /** Set if the failures began with this revision. */
  isNew?: true
}

/** A revision, as far as its trial needs it. */
export interface TrialRevision {
  project: string
  number: number
  /** For example, `revision 7 (set TAX_MODE)`. */
  label: string
  hasSucceeded: boolean
  startedAtMs: number
  /** Infinite while it is being deployed. */
  endedAtMs: number
  /** The services that it has changed, or given a host. */
  services: readonly string[]
  /** Whether it has been undone, or has failed and been replaced. */
  isWithdrawn: boolean
  withdrawnAtMs: number | undefined
  /** When the project last changed, if that was after this revision was withdrawn. Any such change may have been the fix. */
  lastFixAtMs: number | undefined
  /** Whether a later revision has set out to undo it, with whatever result. */
  hasUndoAttempt: boolean
  /** Whether no earlier revision has succeeded. */
  isFirst: boolean
  /** Whether it is itself a rollback or an undo. */
  isReturn: boolean
  wantsAutoUndo: boolean
  /** The verdict's reason, unless the cluster may undo it. */
  undoObstacle: string | undefined
  remedy: string
  failure: TrialFailure | undefined
  hasSiteFailure: boolean
}

export interface ProjectTrials {
  /** Newest first. */
  revisions(project: string): readonly TrialRevision[]
  /** Stores the failure with its revision, unless that has left the history. */
  record(project: string, revision: number, failure: TrialFailure): Promise<void>
  recordSiteFailure(project: string, revision: number, failure: SiteFailure): Promise<void>
}
