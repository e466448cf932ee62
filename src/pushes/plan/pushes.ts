import { awaitsChecks } from '../contract/push-text.ts'
import type { Approver, PushStatus, RepositorySettings } from '../contract/repository.ts'

/** Limit for a commit whose deploy keeps being interrupted, or whose checkout keeps failing. */
const ATTEMPTS_MAX = 5
/** The delay before a retry grows by this much with each attempt. */
const RETRY_MS = 20_000
const PREVIEW_BRANCHES_MAX = 100

/** Something that a push does only once a user has approved it. */
export interface PushQuestion {
  service: string
  message: string
  approver: Approver
}

/** The latest commit of a branch that has been seen. It is deployed once, so a rollback or an expiry lasts until the next push. */
export interface Push extends PushStatus {
  attempts: number
  /** The project's latest revision when the current attempt began. */
  afterRevision?: number
  /** Set while its preview is refused: the time of the listing after which that was last checked. */
  blockedAtMs?: number | undefined
  /** Whether the forge shows its state. */
  isReported?: boolean
  /** What the forge shows about the site, if that fails with this commit. */
  siteFailure?: string | undefined
  /** Set if a user asked for the deploy, so that it is never skipped. */
  isRequested?: boolean
  /** Identifies what the commit asks of the project. Known once it has been planned. */
  digest?: string | undefined
  /** When the deploy began whose result it has. A later change by hand replaces that, even if the job had yet to end. */
  deployedAtMs?: number | undefined
  /** What `approval` is about, and what users have approved for this commit. */
  questions?: readonly PushQuestion[] | undefined
  approved?: readonly PushQuestion[] | undefined
  /** For a change of the stored file: the head's own push, which returns if the draft is discarded. */
  displaced?: Push | undefined
  /** For a change of the stored file: the running commit, if it is deployed in place of the head. */
  keptCommit?: string | undefined
  /** Set if the author of that change has asked for the head instead. */
  withHead?: boolean | undefined
  /** The project's commit after the last successful push. It is an earlier one if that push changed nothing. */
  resultingCommit?: string | undefined
  /** The branch's latest push that was deployed, or that failed while it was. It may be this one. */
  deployed?:
    | Pick<Push, 'commit' | 'digest' | 'state' | 'message' | 'deployedAtMs' | 'warnings' | 'approval' | 'questions'>
    | undefined
}

/** The commit of each branch, as the repository listed them at `atMs`. */
export interface Heads {
  commits: ReadonlyMap<string, string>
  atMs: number
}

export type PushAction =
  /** Replace the branch's push with a waiting one. */
  | { kind: 'queue'; branch: string; commit: string }
  /** `resume` finds out what became of an earlier leader's attempt. `forget` also removes the branch's preview. */
  | { kind: 'deploy' | 'resume' | 'forget'; branch: string }
  /** Return to the push that a change of the stored file has displaced. */
  | { kind: 'restore'; branch: string }

/** Whether a name matches a pattern in which `*` stands for any text. */
export function matchesPattern(pattern: string, name: string): boolean {
  const [first = '', ...rest] = pattern.split('*')
  const last = rest.pop()
  if (last === undefined) return name === first
  let end = name.startsWith(first) ? first.length : -1
  for (const part of rest) {
    const found = end === -1 ? -1 : name.indexOf(part, end)
    end = found === -1 ? -1 : found + part.length
  }
  return end !== -1 && name.length - last.length >= end && name.endsWith(last)
}

/** Whether pushes to a branch are deployed, as the project or as a preview. */
export function isFollowed(settings: Pick<RepositorySettings, 'branch' | 'previews'>, branch: string): boolean {
  return branch === settings.branch || (settings.previews !== undefined && matchesPattern(settings.previews, branch))
}

/**
 * Decides what to do next for each branch of a repository.
 * @param heads undefined while the repository is unreachable, which proves nothing about its branches
 * @param active the branches on which this leader is working
 * @param file the stored project file
 */
export function planPushes(
  settings: Pick<RepositorySettings, 'branch' | 'previews'>,
  pushes: readonly Push[],
  heads: Heads | undefined,
  active: ReadonlySet<string>,
  file: { draft?: unknown; isPending?: boolean | undefined } | undefined,
): PushAction[] {
  const { branch: main } = settings
  const actions: PushAction[] = []
  for (const push of pushes) {
    const { branch, commit, state } = push
    if (active.has(branch)) continue
    const head = isFollowed(settings, branch) ? heads?.commits.get(branch) : undefined
    if (state === 'running') actions.push({ kind: 'resume', branch })
    else if (push.isDraft && !file?.draft) actions.push({ kind: 'restore', branch })
    else if (!heads) continue
    // The main branch is remembered, so that restoring it with the same commit does not undo a rollback.
    else if (head === undefined) actions.push(...(branch === main ? [] : [{ kind: 'forget', branch } as const]))
    else if (head !== commit) actions.push({ kind: 'queue', branch, commit: head })
    else if (isDue(push, heads)) actions.push({ kind: 'deploy', branch })
    else if (branch === main && file?.isPending && isIdle(push)) actions.push({ kind: 'queue', branch, commit })
    else if (isIdle(push) && push.displaced && isDue(push.displaced, heads)) actions.push({ kind: 'restore', branch })
  }
  const known = new Set(pushes.map(({ branch }) => branch))
  let free = PREVIEW_BRANCHES_MAX - pushes.filter(({ branch }) => branch !== main).length
  for (const [branch, commit] of heads?.commits ?? []) {
    if (known.has(branch) || active.has(branch) || !isFollowed(settings, branch)) continue
    if (branch === main || free-- > 0) actions.push({ kind: 'queue', branch, commit })
  }
  return actions
}

/** Whether the cluster has nothing to do for a push, so that a change of the stored file may displace it. */
export function isIdle(push: Push): boolean {
  return push.state === 'succeeded' || push.state === 'failed' || awaitsChecks(push)
}

/** A retry waits for a fresh listing, so an outage of the forge uses up no attempts. */
function isDue(push: Push, heads: Heads): boolean {
  const { state, attempts, atMs, blockedAtMs } = push
  if (awaitsChecks(push)) return false
  if (blockedAtMs !== undefined) return heads.atMs !== blockedAtMs
  return state === 'waiting' && (attempts === 0 || heads.atMs >= atMs + attempts * RETRY_MS)
}

/** How an attempt ended. `interrupted` means that the commit is probably not to blame. */
export interface AttemptResult {
  state: 'succeeded' | 'failed' | 'interrupted'
  message?: string | undefined
  revision?: number | undefined
  revisionAtMs?: number | undefined
  /** Those that became known only during the deploy. */
  warnings?: string[]
  /** Why nothing was deployed: the commit's message has a marker such as `[skip ci]`, or the project is unchanged. */
  skip?: 'marker' | 'unchanged' | undefined
}

export function afterAttempt(
  push: Push,
  { state, message, revision, revisionAtMs, skip, warnings: late = [] }: AttemptResult,
  atMs: number,
): Push {
  const ended = { ...push, message, revision, atMs, isReported: false }
  if (late.length > 0) ended.warnings = [...new Set([...late, ...(push.warnings ?? [])])]
  const unasked = { approval: undefined, comparison: undefined, questions: undefined }
  if (state === 'interrupted')
    return { ...ended, ...unasked, state: push.attempts < ATTEMPTS_MAX ? 'waiting' : 'failed' }
  if (skip === 'marker') return { ...ended, state, isSkipped: true, message: "The commit's message says to skip it" }
  if (skip === 'unchanged' && push.deployed) {
    const { commit, ...result } = push.deployed
    const unchanged = `The project is unchanged since ${commit.slice(0, 7)}`
    return result.state === 'failed'
      ? { ...ended, ...result, message: `${unchanged}, which failed: ${result.message}` }
      : { ...ended, ...result, isSkipped: true, message: unchanged }
  }
  if (state === 'failed' && revision === undefined) return { ...ended, state }
  const next = { ...ended, state, deployedAtMs: revisionAtMs ?? atMs, ...(state === 'failed' && unasked) }
  // A change of the stored file says nothing about the head, unless it has deployed the head.
  if (push.displaced && (state === 'failed' || push.keptCommit !== undefined)) return next

  const { commit, digest, deployedAtMs, warnings, approval, questions } = next
  return {
    ...next,
    displaced: undefined,
    deployed: { commit, digest, state, message, deployedAtMs, warnings, approval, questions },
  }
}

/** Returns the push that replaces a branch's earlier one. An approval, or the result of checks, lasts only for its commit. */
export function queued(target: Pick<Push, 'branch' | 'commit' | 'project' | 'atMs'>, earlier: Push | undefined): Push {
  const { branch, commit, project, atMs } = target
  const { subject, approved, approvedBy } = earlier?.commit === commit && earlier.state === 'failed' ? earlier : {}
  const checks = earlier?.commit === commit && !awaitsChecks(earlier) ? earlier.checks : undefined
  return {
    branch,
    commit,
    project,
    checks,
    atMs,
    subject,
    approved,
    approvedBy,
    state: 'waiting',
    attempts: 0,
    deployed: earlier?.deployed,
    resultingCommit: earlier?.resultingCommit,
  }
}

/** Omits what only the leader needs. A question is shown once the job has ended. */
export function statusOfPush({
  digest: _digest,
  questions: _questions,
  approved: _approved,
  deployed: _deployed,
  displaced: _displaced,
  siteFailure: _siteFailure,
  deployedAtMs: _deployedAtMs,
  resultingCommit: _resultingCommit,
  withHead: _withHead,
  keptCommit,
  ...push
}: Push): PushStatus {
  const status = { ...push, commit: keptCommit ?? push.commit }
  return push.state === 'running' ? { ...status, approval: undefined, comparison: undefined } : status
}
