import { hash } from 'node:crypto'
import {
  type ControlStore,
  getJson,
  jsonValue,
  parseJsonValue,
  type StoreWrite,
} from '../../../base/store/control-store.ts'
import { cutText } from '../../../base/text/cut-text.ts'
import { codeOf, DeployError, messageOf, RpcError } from '../../../base/errors.ts'
import type { Logger } from '../../../base/logging/log.ts'
import type { Recovery } from '../../../base/cluster/recovery.ts'
import type { Semaphore } from '../../../base/async/semaphore.ts'
import { SerialQueue } from '../../../base/async/serial-queue.ts'
import { type Clock, delay, type Timer } from '../../../base/time.ts'
import { OutputTail } from '../../../deploy/output-tail.ts'
import { APPROVERS } from '../../../deploy/contract/deployment-schemas.ts'
import type { Operations } from '../../../deploy/contract/operation.ts'
import {
  isCreatedBy,
  previewNameOf,
  previewProjectOf,
  type Previews,
  type PreviewStatus,
} from '../../contract/previews.ts'
import type { Projects } from '../../../deploy/contract/project.ts'
import { APPROVER_TEXTS, forPush } from '../../contract/push-text.ts'
import type {
  ApprovePush,
  Approver,
  PushClientInput,
  PushLog,
  PushStatus,
  PushVariables,
} from '../../contract/repository.ts'
import {
  afterAttempt,
  type AttemptResult,
  type Heads,
  matchesBranch,
  planPushes,
  type Push,
  type PushAction,
  queued,
} from '../../plan/pushes.ts'
import type { FileReport } from '../../contract/stored-file.ts'
import {
  type FileRecord,
  filesFor,
  isOnlyProposed,
  withApproval,
  withDraftChoice,
  withProposal,
} from '../../plan/stored-file.ts'
import { firstFailure } from '../../../deploy/coordinator/operations/operation-text.ts'
import { commitStatusOf } from './commit-status.ts'
import type { ExternalHosts } from '../../../base/net/external-hosts.ts'
import type { sendCommitStatus } from './forge.ts'
import type { listBranches } from './git-remote.ts'
import type { PushJob } from './push-job.ts'
import { PushReview } from './push-review.ts'
import { branchKey, FILES_PREFIX, remoteOf, type RepositoryRecord } from './repository-record.ts'

export const POLL_MS = 30_000
/** Interval between checks of an operation for which a push waits. */
const WAIT_MS = 1_000
/** At four bytes per character, a log still fits into one value of the store. */
const LOG_LIMITS = { linesMax: 300, charactersMax: 500 } as const

export interface WatcherNeeds {
  clock: Clock
  log: Logger
  store: ControlStore
  recovery: Pick<Recovery, 'pendingSinceMs'>
  projects: Pick<Projects, 'get' | 'revisions' | 'servicesOf'>
  operations: Pick<Operations, 'list'>
  previews: Pick<Previews, 'list' | 'reserve' | 'remove' | 'settings'>
  external: ExternalHosts
  listBranches: typeof listBranches
  sendCommitStatus: typeof sendCommitStatus
  /** Says, in words that may be public, how a project's site fails although its deploy has succeeded. */
  siteFailure?(project: string): string | undefined
  runJob: (job: PushJob) => Promise<AttemptResult>
  /** Creates a service account that only this leader knows. */
  lendToken: (name: string, rights: 'deploy' | 'previews', project: string) => { token: string; revoke: () => void }
  pushVariables: (project: string, isPreview: boolean) => PushVariables
  /** Returns the origin of the dashboard and the API, as others reach them. */
  publicUrl: () => string
  proposalDefaults: () => Pick<PushClientInput, 'domain' | 'databaseVersions'>
  /** Returns the URL of a host. */
  hostUrl: (host: string) => string
}

/** Limits the work of all repositories. Previews have their own limit, so that they never delay production. */
export type Turns = Record<'polls' | 'deploys' | 'previews', Semaphore>

/** Polls one repository, and performs the actions of {@link planPushes}. */
export class RepositoryWatcher {
  record: RepositoryRecord
  /** From the last poll, if that succeeded. */
  heads: Heads | undefined
  failure: { message: string; sinceMs: number } | undefined
  statusError: string | undefined
  /** The stored project file. It changes in the same transactions as the push that plans it. */
  file: FileRecord | undefined
  readonly #needs: WatcherNeeds
  readonly #turns: Turns
  readonly #otherBranches: (record: RepositoryRecord) => string[]
  readonly #pushes = new Map<string, Push>()
  readonly #logs = new Map<string, OutputTail>()
  readonly #reviews = new Map<string, PushReview>()
  /** The commit of each branch whose deploy a user has asked for. Its job may already have begun. */
  readonly #requested = new Map<string, string>()
  readonly #active = new Map<string, Promise<void>>()
  readonly #polls = new SerialQueue()
  readonly #writes = new SerialQueue()
  readonly #reports = new SerialQueue()
  readonly #stopped = new AbortController()
  #nextPoll: Promise<void> | undefined
  #hasNextReport = false
  #timer: Timer | undefined

  /** @param otherBranches returns the branches that deploy the project's environments, and therefore get no preview */
  constructor(
    needs: WatcherNeeds,
    turns: Turns,
    record: RepositoryRecord,
    otherBranches: (record: RepositoryRecord) => string[],
  ) {
    this.#otherBranches = otherBranches
    this.#needs = needs
    this.#turns = turns
    this.record = record
  }

  get pushes(): ReadonlyMap<string, Push> {
    return this.#pushes
  }

  async start(firstPollMs: number): Promise<void> {
    for (const { value } of await this.#needs.store.range(branchKey('push', this.record.name))) {
      const push = parseJsonValue(value) as Push
      this.#pushes.set(push.branch, push)
    }
    this.file = await getJson<FileRecord>(this.#needs.store, FILES_PREFIX + this.record.name)
    this.#timer = this.#needs.clock.after(firstPollMs, () => void this.poll())
  }

  /** Applies new settings for the same branch. */
  update(record: RepositoryRecord): void {
    // A new token may be allowed to send the statuses that the forge has refused.
    if (this.statusError !== undefined)
      for (const [branch, push] of this.#pushes) this.#pushes.set(branch, { ...push, isReported: false })
    this.record = record
    this.heads = undefined
  }

  /** Returns the previews that the next poll removes, because the pattern no longer matches their branches. */
  unwantedPreviews(): PreviewStatus[] {
    const { previews: pattern } = this.record
    const pushes = [...this.#pushes.values()]
    const unmatched = pushes.filter(({ branch }) => pattern === undefined || !matchesBranch(pattern, branch))
    return unmatched.flatMap((push) => this.#ownPreview(push) ?? [])
  }

  /** Kills the jobs. An operation that one of them has begun continues. */
  async stop(): Promise<void> {
    this.#stopped.abort(new Error('the repository is no longer watched'))
    this.#timer?.cancel()
    await Promise.all([this.#polls.settled, this.#reports.settled, ...this.#active.values()])
    await this.#writes.settled
  }

  /** Resolves after a poll that began after this call. Calls share a poll that has yet to begin. Never rejects. */
  poll(): Promise<void> {
    return (this.#nextPoll ??= this.#polls.run(() => {
      this.#nextPoll = undefined
      return this.#poll()
    }))
  }

  /** Queues the head of a branch, even if it was deployed before or would be skipped. @throws {DeployError} */
  async redeploy(branch: string): Promise<void> {
    const commit = await this.#headOf(branch)
    this.#requested.set(branch, commit)
    // A running deploy is not repeated.
    if (!this.#active.has(branch)) this.#begin({ kind: 'queue', branch, commit })
    await this.#writes.settled
  }

  /** @throws {P2PError} unless the push that the user has seen is still the branch's head, and they may approve it */
  async approve(seen: ApprovePush, { by, rank }: { by: string; rank: Approver }): Promise<void> {
    const { branch = this.record.branch } = seen
    const head = await this.#headOf(branch)
    const push = this.#pushes.get(branch)
    const refused = (cause: string): DeployError =>
      new DeployError('P2P_DEPLOY_REFUSED', `Nothing was approved: ${cause}`)
    if (!head.startsWith(seen.commit))
      throw refused(
        `the newest commit of ${branch} is ${head.slice(0, 7)}, not ${seen.commit.slice(0, 7)}. Review that push instead`,
      )
    if (push?.commit !== head || !push.approval || this.#active.has(branch))
      throw refused(`${head.slice(0, 7)} is not waiting for approval. See its state with: p2p repos`)
    if ((seen.atMs ?? push.atMs) !== push.atMs) throw refused('the push was planned again. Review its new plan')
    const { approver } = push.approval
    if (APPROVERS.indexOf(rank) < APPROVERS.indexOf(approver))
      throw new RpcError(
        'P2P_RPC_ACCESS_DENIED',
        `Only ${APPROVER_TEXTS[approver]} may approve this push. Ask one, or push a commit without that change`,
      )
    const approved = [...(push.approved ?? []), ...(push.questions ?? [])]
    const next = queued({ ...push, atMs: this.#needs.clock.wallMs() }, push)
    const saved = this.#writes.run(async () => {
      const file = push.isDraft ? withApproval(this.file) : undefined
      await this.#write(branch, { ...next, approved, approvedBy: by, isRequested: true }, null, file)
    })
    this.#track(
      branch,
      saved.catch(() => {}),
    )
    await saved
  }

  /** @throws {DeployError} P2P_DEPLOY_REFUSED */
  requireFile(): FileRecord {
    if (this.file) return this.file
    const message = `The cluster stores no project file for ${this.record.name}. Use the one in its repository`
    throw new DeployError('P2P_DEPLOY_REFUSED', message)
  }

  /** Stores or discards a draft, and updates the push unless one is running. @throws {DeployError} P2P_DEPLOY_REFUSED */
  async changeFile(change: (file: FileRecord) => FileRecord): Promise<void> {
    const { branch } = this.record
    await this.#writes.run(async () => {
      this.#stopped.signal.throwIfAborted()
      const push = this.#pushes.get(branch)
      const file = change(this.requireFile())
      if (file.draft && push?.hasOwnFile)
        throw new DeployError('P2P_DEPLOY_REFUSED', 'The repository has its own project file now. Change that one')
      await this.#write(branch, push, undefined, file)
    })
    await this.poll()
    await this.#writes.settled
  }

  /** Without a repository, the latest push is the head. */
  #followFile(): void {
    const {
      file,
      record: { branch },
    } = this
    if (!file?.isStandalone) return
    const commit = this.#pushes.get(branch)?.commit ?? digestOf(file)
    this.heads = { commits: new Map([[branch, commit]]), atMs: this.#needs.clock.wallMs() }
  }

  /** Returns the review of the job that signs in as this caller. */
  reviewOf(by: string): PushReview | undefined {
    return this.#reviews.get(by)
  }

  /** Asks the repository for the commit of a branch that is deployed. @throws {DeployError} */
  async #headOf(branch: string): Promise<string> {
    await this.poll()
    if (branch !== this.record.branch && !this.#pushes.has(branch) && !this.#active.has(branch))
      throw this.#unknown(branch)
    const commit = this.heads?.commits.get(branch)
    if (commit !== undefined) return commit
    throw new DeployError('P2P_DEPLOY_REFUSED', this.failure?.message ?? `The repository has no branch ${branch}`)
  }

  /** @param pollsFirst makes sure that a commit that was just pushed is known */
  async log(branch: string, pollsFirst: boolean): Promise<PushLog> {
    if (pollsFirst) {
      await this.poll()
      await this.#writes.settled
    }
    const push = this.#pushes.get(branch)
    if (!push) throw this.#unknown(branch)
    const key = branchKey('push-log', this.record.name, branch)
    const { lines = [], total = 0 } =
      this.#logs.get(branch) ?? (await getJson<PushLog['log']>(this.#needs.store, key)) ?? {}
    return { push: statusOfPush(push), log: { lines: [...lines], total } }
  }

  #unknown(branch: string): DeployError {
    const fix = this.failure?.message ?? 'Check that the branch exists and matches --branch or --previews'
    const message = `${this.record.name} has no push to the branch ${branch}. ${fix}`
    return new DeployError('P2P_DEPLOY_UNKNOWN_REPOSITORY', message)
  }

  async #poll(): Promise<void> {
    const { clock, listBranches, recovery } = this.#needs
    const { signal } = this.#stopped
    if (signal.aborted) return
    this.#timer?.cancel()
    this.#timer = clock.after(POLL_MS, () => void this.poll())
    // A restored state may name a repository that has since been disconnected.
    if (recovery.pendingSinceMs !== undefined) return
    if (this.file?.isStandalone) {
      this.#followFile()
      return this.#advance()
    }
    const { record } = this
    let message: string | undefined
    try {
      const patterns = [record.branch, ...(record.previews === undefined ? [] : [record.previews])]
      const commits = await this.#turns.polls.run(
        () => listBranches(remoteOf(record, this.#needs), patterns, signal),
        signal,
      )
      // The listing may lack branches that the new settings need.
      if (record !== this.record) return
      for (const branch of this.#otherBranches(record)) if (branch !== record.branch) commits.delete(branch)
      this.heads = { commits, atMs: clock.wallMs() }
      if (!commits.has(record.branch))
        message = `The repository has no branch ${record.branch}. Push it, or run p2p repos add with another --branch and --switch-branch`
    } catch (error) {
      this.heads = undefined
      message = messageOf(error)
    }
    this.failure = message === undefined ? undefined : { message, sinceMs: this.failure?.sinceMs ?? clock.wallMs() }
    this.#advance()
    await this.#removeOrphans()
  }

  /** These previews have no push: their branch was deleted while the repository was disconnected, or has become the main one. */
  async #removeOrphans(): Promise<void> {
    const { previews, log } = this.#needs
    const { record, heads } = this
    if (!heads || record.previews === undefined) return
    const created = previews.list().filter((preview) => isCreatedBy(preview, record.url))
    for (const { project, name, branch, state, runsAs } of created) {
      if (project !== record.project || branch === undefined || state === 'removing') continue
      if (branch !== record.branch && (heads.commits.has(branch) || this.#pushes.has(branch))) continue
      await previews.remove(project, name, actorOf({ project: runsAs })).catch((error: unknown) => {
        log.warning('Failed to remove a preview', { repository: record.name, branch, reason: messageOf(error) })
      })
    }
  }

  #advance(): void {
    if (this.#stopped.signal.aborted) return
    const active = new Set(this.#active.keys())
    for (const action of planPushes(this.record, [...this.#pushes.values()], this.heads, active, this.file))
      this.#begin(action)
    this.#reportSoon()
  }

  #begin(action: PushAction): void {
    this.#track(action.branch, this.#perform(action))
  }

  /** Work that fails is planned again after the next poll. */
  #track(branch: string, work: Promise<void>): void {
    const done = work.then(
      () => {
        this.#active.delete(branch)
        this.#advance()
      },
      (error: unknown) => {
        this.#active.delete(branch)
        if (this.#stopped.signal.aborted) return
        const fields = { repository: this.record.name, branch, reason: messageOf(error) }
        this.#needs.log.warning('Failed to handle a push', fields)
      },
    )
    this.#active.set(branch, done)
  }

  async #perform(action: PushAction): Promise<void> {
    const { clock, previews } = this.#needs
    const { name, project, branch: main } = this.record
    const { branch } = action
    if (action.kind === 'queue') {
      const target = branch === main ? name : previewProjectOf(project, previewNameOf(branch))
      const { commit } = action
      const earlier = this.#pushes.get(branch)
      // Connecting a repository asks for its first deploy.
      const isRequested = this.#requested.get(branch) === commit || (branch === main && !earlier)
      const next = { ...queued({ branch, commit, project: target, atMs: clock.wallMs() }, earlier), isRequested }
      // The draft for which this push was queued may be discarded before its turn, and the approved file must not be deployed instead.
      const seen = this.file
      return this.#writes.run(async () => {
        const { file } = this
        if (branch !== main) return this.#write(branch, next, null)
        if (file !== seen) return
        const push = withDraftChoice(next, earlier, file)
        if (push.isDraft && file?.isStandalone) push.commit = digestOf(file)
        await this.#write(branch, push, null, push.isDraft && file ? { ...file, isPending: false } : undefined)
      })
    }
    const push = this.#pushes.get(branch) as Push
    if (action.kind === 'deploy') return this.#deploy(push)
    if (action.kind === 'restore') return this.#save(branch, push.displaced, null)
    if (action.kind === 'resume')
      return this.#finish(branch, { state: 'interrupted', message: 'The leader stopped during the deploy' })
    const preview = this.#ownPreview(push)
    if (preview && preview.state !== 'removing') await previews.remove(preview.project, preview.name, actorOf(push))
    this.#requested.delete(branch)
    await this.#save(branch, undefined, null)
  }

  /** Returns the preview of a push, unless a user or another repository has created it. Only such a preview may be removed. */
  #ownPreview(push: Push): PreviewStatus | undefined {
    const preview = this.#needs.previews.list().find(({ runsAs }) => runsAs === push.project)
    if (preview?.branch !== push.branch) return undefined

    // Releases before 3.15 did not record the repository, so the branch must do.
    if (preview.repository === undefined) return preview
    return isCreatedBy(preview, this.record.url) ? preview : undefined
  }

  async #deploy(waiting: Push): Promise<void> {
    const { clock, projects, previews } = this.#needs
    const { signal } = this.#stopped
    const { branch, commit, project } = waiting
    const isPreview = project !== this.record.name
    const isBusy = (): boolean => this.#operationsOn(project).some(({ state }) => state === 'running')
    while (isBusy()) await delay(clock, WAIT_MS, signal)
    await this.#turns[isPreview ? 'previews' : 'deploys'].run(
      async () => {
        if (this.heads?.commits.get(branch) !== commit || isBusy()) return
        try {
          if (isPreview) await previews.reserve(this.record.project, branch, actorOf(waiting), this.record.url)
        } catch (error) {
          if (!(error instanceof DeployError)) throw error
          return this.#block(waiting, codeOf(error) === 'P2P_DEPLOY_BUSY' ? 'waiting' : 'failed', error.message)
        }
        const push: Push = {
          ...waiting,
          state: 'running',
          message: undefined,
          blockedAtMs: undefined,
          isReported: false,
          attempts: waiting.attempts + 1,
          afterRevision: projects.revisions(project)[0]?.number ?? 0,
          atMs: clock.wallMs(),
        }
        const log = new OutputTail(clock, LOG_LIMITS, () => {})
        this.#logs.set(branch, log)
        try {
          await this.#save(branch, push)
          this.#reportSoon()
          await this.#finish(branch, await this.#runJob(push, isPreview, log))
        } finally {
          log.stop()
          this.#logs.delete(branch)
        }
      },
      signal,
      this.record.project,
    )
  }

  async #runJob(push: Push, isPreview: boolean, log: OutputTail): Promise<AttemptResult> {
    const { projects, previews, lendToken, pushVariables, runJob } = this.#needs
    const { record } = this
    const { branch, commit, project } = push
    const { token, revoke } = isPreview
      ? lendToken(accountOf(push), 'previews', record.project)
      : lendToken(accountOf(push), 'deploy', project)
    const choice = isPreview
      ? { project: record.project, preview: previewNameOf(branch) }
      : { project, environment: record.environment }
    const maySkip = !push.isRequested
    // A preview that has expired, or could not be seeded, gets another attempt with any push.
    const isMissing =
      isPreview &&
      (projects.servicesOf(project).length === 0 ||
        previews.list().some(({ runsAs, state }) => runsAs === project && state === 'failed'))
    const review: PushReview = new PushReview(
      {
        lines: () => log.lines,
        save: async (findings) => {
          if (this.#reviews.get(actorOf(push)) !== review)
            throw new DeployError('P2P_DEPLOY_REFUSED', 'The job has ended')
          await this.#writes.run(() => this.#write(branch, { ...(this.#pushes.get(branch) as Push), ...findings }))
        },
      },
      { push, maySkip: maySkip && !isMissing },
    )
    this.#reviews.set(actorOf(push), review)
    const stored = { files: filesFor(this.file, push), ...this.#needs.proposalDefaults() }
    const input = {
      token,
      variables: pushVariables(choice.project, isPreview),
      path: record.path,
      ...choice,
      ...stored,
    }
    const onFile = (report: FileReport): Promise<void> =>
      this.#writes.run(async () => {
        if (!isPreview && this.#reviews.get(actorOf(push)) === review)
          review.fileChange = await this.#takeReport(branch, report)
      })
    const lastRival = () => this.#operationsOn(project).find(({ by }) => by !== actorOf(push))?.id
    const lastId = lastRival()
    const result = await runJob({
      remote: remoteOf(record, this.#needs),
      commit,
      input,
      log,
      maySkip,
      onFile,
      signal: this.#stopped.signal,
    })
      .catch((error: unknown): AttemptResult => ({ state: 'interrupted', message: messageOf(error) }))
      .finally(revoke)
    this.#reviews.delete(actorOf(push))
    await this.#writes.settled
    // The deploy may have been refused only because someone else was changing the project.
    const hasRival = lastRival() !== lastId
    return result.state === 'failed' && hasRival ? { ...result, state: 'interrupted' } : { ...result, ...review.result }
  }

  /** Records which file the main branch's job deploys. */
  async #takeReport(branch: string, report: FileReport): Promise<PushReview['fileChange']> {
    const { file } = this
    const push = this.#pushes.get(branch) as Push
    if (report === 'stored') return push.isDraft ? 'draft' : undefined
    if (report !== 'own') {
      await this.#write(branch, { ...push, isDraft: true }, undefined, withProposal(file, report))
      return 'draft'
    }
    if (!file) return undefined
    const own = { ...push, hasOwnFile: true, isDraft: undefined, displaced: undefined }
    await this.#write(branch, own, undefined, isOnlyProposed(file) ? null : undefined)
    return file.approved && 'takeover'
  }

  /** If the attempt created a revision, that decides the result, whatever became of the job. */
  async #finish(branch: string, ofJob: AttemptResult): Promise<void> {
    const { clock, projects, previews, log } = this.#needs
    const { signal } = this.#stopped
    const push = this.#pushes.get(branch) as Push
    const { commit, project, afterRevision = 0 } = push
    const find = () =>
      projects.revisions(project).find(({ number, by }) => number > afterRevision && by === actorOf(push))
    while (find()?.state === 'running') await delay(clock, WAIT_MS, signal)
    signal.throwIfAborted()
    const revision = find()
    let result = ofJob
    if (revision) {
      // Seeding a preview may fail after its deploy.
      const preview = previews.list().find(({ runsAs, state }) => runsAs === project && state === 'failed')
      const state = revision.state === 'succeeded' && !preview ? 'succeeded' : 'failed'
      const { steps = [], message: summary = ofJob.message } =
        this.#operationsOn(project).find((operation) => operation.revision === revision.number) ?? {}
      // The operation's message says what runs now, which a later rollback would make untrue.
      const message = firstFailure(steps) ?? summary
      const subject = ofJob.subject ?? revision.source?.subject
      result = {
        state,
        subject,
        revision: revision.number,
        revisionAtMs: revision.atMs,
        ...(state === 'failed' && { message: preview?.problem ?? message }),
      }
    }
    // A preview whose first deploy was refused or skipped must not count towards the limit.
    const own = this.#ownPreview(push)
    if (own?.state === 'waiting' && (result.state === 'failed' || result.skip))
      await previews.remove(own.project, own.name, actorOf(push))
    const message = result.message && cutText(forPush(result.message), 1_000)
    const next =
      result.skip && this.#requested.get(branch) === commit
        ? { ...queued(push, push), isRequested: true }
        : afterAttempt(push, { ...result, message }, clock.wallMs())
    if (next.state !== 'waiting' && this.#requested.get(branch) === commit) this.#requested.delete(branch)
    const tail = this.#logs.get(branch)
    const file = next.hasOwnFile && next.state === 'succeeded' ? null : undefined
    if (file === null) tail?.add(["The repository's project file has replaced the stored one"])
    await this.#writes.run(() => this.#write(branch, next, tail && { lines: tail.lines, total: tail.total }, file))
    log.info('Push ended', { project, branch, commit, state: next.state, reason: message })
  }

  /** The check costs no job, so it is repeated after every poll. */
  async #block(push: Push, state: PushStatus['state'], message: string): Promise<void> {
    const blockedAtMs = this.heads?.atMs ?? 0
    const atMs = this.#needs.clock.wallMs()
    if (push.message === message) this.#pushes.set(push.branch, { ...push, blockedAtMs })
    else await this.#save(push.branch, { ...push, state, message, blockedAtMs, atMs, isReported: false })
  }

  /** Newest first. */
  #operationsOn(project: string): ReturnType<Operations['list']> {
    return this.#needs.operations.list().filter(({ scope, subject }) => scope === 'project' && subject === project)
  }

  /** @param log replaces the stored log. `null` deletes it */
  #save(branch: string, push: Push | undefined, log?: PushLog['log'] | null): Promise<void> {
    return this.#writes.run(() => this.#write(branch, push, log))
  }

  /** @param file replaces the stored project file. `null` deletes it */
  async #write(
    branch: string,
    push: Push | undefined,
    log?: PushLog['log'] | null,
    file?: FileRecord | null,
  ): Promise<void> {
    const write = (key: string, value: unknown): StoreWrite =>
      value ? { type: 'put', key, value: jsonValue(value) } : { type: 'delete', key }
    const operations = [write(branchKey('push', this.record.name, branch), push)]
    if (log !== undefined) operations.push(write(branchKey('push-log', this.record.name, branch), log))
    if (file !== undefined) operations.push(write(FILES_PREFIX + this.record.name, file))
    await this.#needs.store.transact({ operations })
    if (file !== undefined) this.file = file ?? undefined
    if (push) this.#pushes.set(branch, push)
    else this.#pushes.delete(branch)
    this.#followFile()
  }

  #reportSoon(): void {
    if (this.#hasNextReport || !this.record.forge) return
    this.#hasNextReport = true
    void this.#reports.run(async () => {
      this.#hasNextReport = false
      try {
        for (const push of this.#pushes.values()) {
          const siteFailure = this.#siteFailureOf(push)
          const isDue = !push.isReported || siteFailure !== push.siteFailure
          if (isDue && !push.displaced && push.state !== 'waiting') await this.#report({ ...push, siteFailure })
        }
      } catch (error) {
        this.statusError = messageOf(error)
      }
    })
  }

  /** A commit that was rolled back keeps its last result. */
  #siteFailureOf({ project, commit, state, siteFailure }: Push): string | undefined {
    if (state !== 'succeeded') return undefined
    const running = this.#needs.projects.get(project)?.revision?.source?.commit
    if (running === undefined || !commit.startsWith(running)) return siteFailure
    const now = this.#needs.siteFailure?.(project)
    return now && (siteFailure ?? now)
  }

  async #report(push: Push): Promise<void> {
    const { previews, sendCommitStatus, publicUrl, hostUrl } = this.#needs
    const { name, forge, token } = this.record
    const { branch, project, state } = push
    if (!forge || token === undefined) return
    const preview = previews.list().find(({ runsAs, state: now }) => runsAs === project && now !== 'removing')
    const [host] = state === 'succeeded' ? (preview?.hosts ?? []) : []
    const link = host === undefined ? `${publicUrl()}/dashboard/projects/${preview ? project : name}` : hostUrl(host)
    const status = commitStatusOf(name, push, link)
    this.statusError = await sendCommitStatus(
      forge,
      token,
      status,
      this.#stopped.signal,
      remoteOf(this.record, this.#needs).external,
    )
    await this.#writes.run(async () => {
      const now = this.#pushes.get(branch)
      if (now?.commit === push.commit && now.state === state && now.atMs === push.atMs)
        await this.#write(branch, { ...now, isReported: true, siteFailure: push.siteFailure })
    })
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
  ...push
}: Push): PushStatus {
  return push.state === 'running' ? { ...push, approval: undefined, comparison: undefined } : push
}

/** Takes the place of a commit if there is no repository. */
function digestOf({ draft, approved }: FileRecord): string {
  return hash('sha256', JSON.stringify((draft ?? approved)?.files))
}

/** No user can have a name with a colon. */
function accountOf({ project }: Pick<Push, 'project'>): string {
  return `push:${project}`
}

function actorOf(push: Pick<Push, 'project'>): string {
  return `person:${accountOf(push)}`
}
