import { keepsFile, type ProjectStatus, type RevisionStatus } from '../../contract/project.ts'
import {
  type ProjectTrials,
  type SiteFailure,
  TRIAL_MS,
  type TrialFailure,
  type TrialRevision,
} from '../../contract/trial.ts'
import type { ProjectStore, Revision } from '../projects/project-store.ts'
import { hasFailed, isValueChange } from '../projects/revisions.ts'
import { overwrites } from '../projects/undo-request.ts'
import { undoVerdict } from '../../contract/undo-verdict.ts'
import { effectsToUndo } from '../undo/revision-effects.ts'

/* What a project's history says about the trials of its revisions. A history is always given newest first. */

type History = readonly Revision[]

export function projectTrials(records: Pick<ProjectStore, 'revisions' | 'amendRevision'>): ProjectTrials {
  // The leader asks about every project every few seconds, and a history is replaced whenever it changes.
  const cache = new WeakMap<History, TrialRevision[]>()
  return {
    revisions(project) {
      const history = records.revisions(project)
      const revisions = cache.get(history) ?? history.map((revision) => trialRevision(project, revision, history))
      cache.set(history, revisions)
      return revisions
    },
    record: (project, number, trialFailure) => records.amendRevision(project, number, { trialFailure }),
    recordSiteFailure: (project, number, siteFailure) => records.amendRevision(project, number, { siteFailure }),
  }
}

/** Returns the fields of a revision's status that concern its trial. */
export function trialStatus(
  project: string,
  revision: Revision,
  history: History,
  nowMs: number,
): Pick<RevisionStatus, 'undo' | 'onTrialUntilMs' | 'failedTrial'> {
  const { undo, state, endedAtMs = 0 } = revision
  const mode = undo && { undo }
  const stored: (TrialFailure & SiteFailure) | undefined = revision.trialFailure ?? revision.siteFailure
  if (stored) {
    const { autoUndo: _autoUndo, isNew: _isNew, ...failure } = stored
    const undoneBy = undoOf(revision, history)?.number
    return { ...mode, failedTrial: { ...failure, undoneBy, remedy: remedyOf(project, revision, history) } }
  }

  const onTrialUntilMs = endedAtMs + TRIAL_MS
  const isOnTrial = state === 'succeeded' && nowMs < onTrialUntilMs && !successorOf(revision, history)
  return { ...mode, ...(isOnTrial && { onTrialUntilMs }) }
}

/** Returns the fields of a project's status that concern trials. */
export function trialSummary(history: History): Pick<ProjectStatus, 'undo' | 'failedTrials'> {
  const undo = history.find(hasSucceeded)?.undo
  const failedTrials = history.flatMap((each) => ((each.trialFailure ?? each.siteFailure) ? each.number : []))
  return { ...(undo && { undo }), ...(failedTrials.length > 0 && { failedTrials }) }
}

function trialRevision(project: string, revision: Revision, history: History): TrialRevision {
  const { number, state, atMs, endedAtMs = atMs, reason, trialFailure } = revision
  const previous = previousOf(revision, history)
  const newRoutes = revision.hosts.filter(
    ({ host, service }) => !previous?.hosts.some((each) => each.host === host && each.service === service),
  )
  const withdrawal = (trialFailure ?? revision.siteFailure) ? successorOf(revision, history) : undoOf(revision, history)
  const verdict = undoVerdict(effectsToUndo(revision, history), 'trial')

  return {
    project,
    number,
    label: keepsFile(revision) && reason ? `revision ${number} (${reason})` : `revision ${number}`,
    hasSucceeded: hasSucceeded(revision),
    startedAtMs: atMs,
    endedAtMs: state === 'running' ? Infinity : endedAtMs,
    services: [...new Set([...revision.changedServices, ...newRoutes.flatMap(({ service }) => service ?? [])])],
    isWithdrawn: withdrawal !== undefined,
    withdrawnAtMs: withdrawal?.endedAtMs,
    lastFixAtMs: withdrawal && history.find(hasSucceeded)?.endedAtMs,
    hasUndoAttempt: history.some(({ undoes }) => undoes === number),
    isFirst: previous === undefined,
    isReturn: (revision.rollbackTo ?? revision.undoes) !== undefined,
    wantsAutoUndo: revision.undo === 'auto',
    undoObstacle: verdict.answer === 'go' ? undefined : verdict.reason,
    remedy: remedyOf(project, revision, history),
    failure: trialFailure,
    hasSiteFailure: revision.siteFailure !== undefined,
  }
}

function remedyOf(project: string, revision: Revision, history: History): string {
  const undo = undoOf(revision, history)
  if (undo) return `Revision ${undo.number} has undone it. Fix the cause before you repeat the change`

  const successor = successorOf(revision, history)
  if (successor)
    return `Revision ${successor.number} has replaced it. To choose another revision: p2p history ${project}`

  const { trialFailure, siteFailure } = revision
  if (siteFailure && !siteFailure.isNew && !trialFailure) return `Find the cause: p2p why ${siteFailure.service}`

  const step = undoStep(project, revision, history)
  const attempt = history.find(({ undoes }) => undoes === revision.number)
  if (attempt?.state === 'running') return `Revision ${attempt.number} is undoing it`
  if (attempt) return `Revision ${attempt.number} failed to undo it. ${step}`

  const reason = trialFailure?.notUndone
  return reason === undefined ? step : `It was not undone automatically, because ${reason}. ${step}`
}

function undoStep(project: string, revision: Revision, history: History): string {
  const command = `p2p undo ${project} ${revision.number}`
  if (isValueChange(revision)) return `Restore the values from before "${revision.reason}": ${command}`
  if (revision.rollbackTo !== undefined)
    return `That was a rollback. To choose another revision: p2p history ${project}`
  if (revision.kind === 'release') return `It only ran release commands. To see how to restore: p2p history ${project}`
  if (revision.kind === 'service') return `Undo that change: ${command}`

  const previous = history.find(
    (each) => each.number < revision.number && hasSucceeded(each) && !hasFailed(each, history),
  )
  if (!previous) return 'There is no earlier revision that worked. Fix the cause and deploy again'

  // Without a number, a rollback might withdraw only a later deploy.
  const number = laterOf(revision, history).every(isValueChange) ? '' : ` ${previous.number}`
  return `Go back to the previous revision: p2p rollback ${project}${number}`
}

/** Returns the revision that has undone this one, or has rolled its code back. */
function undoOf(revision: Revision, history: History): Revision | undefined {
  const { number } = revision
  return laterOf(revision, history).findLast(
    ({ undoes, rollbackTo = Infinity }) => undoes === number || (!isValueChange(revision) && rollbackTo < number),
  )
}

/** Returns the revision since which this one's change is no longer in effect. */
function successorOf(revision: Revision, history: History): Revision | undefined {
  const undo = undoOf(revision, history)
  if (undo) return undo

  // A deploy that leaves these services as they are still has this revision's code in them.
  const failed = revision.changedServices.filter((service) => service === revision.trialFailure?.service)
  const services = failed.length > 0 ? failed : revision.changedServices
  const isComplete = (later: Revision): boolean =>
    isValueChange(revision) || services.every((service) => later.changedServices.includes(service))
  return laterOf(revision, history).findLast((later) => overwrites(later, revision) && isComplete(later))
}

function previousOf({ number }: Revision, history: History): Revision | undefined {
  return history.find((each) => each.number < number && hasSucceeded(each))
}

function laterOf({ number }: Revision, history: History): Revision[] {
  return history.filter((each) => each.number > number && hasSucceeded(each))
}

function hasSucceeded({ state }: Revision): boolean {
  return state === 'succeeded'
}
