import { SerialQueue } from '../../../base/async/serial-queue.ts'
import { DeployError, messageOf, RpcError } from '../../../base/errors.ts'
import type { Timer } from '../../../base/time.ts'
import { APPROVERS } from '../../../deploy/contract/deployment-schemas.ts'
import { previewNameOf, previewProjectOf, type PreviewStatus } from '../../contract/previews.ts'
import { pushActorOf } from '../../contract/push-account.ts'
import { APPROVER_TEXTS } from '../../contract/push-text.ts'
import type { ApprovePush, Approver, PushLog } from '../../contract/repository.ts'
import {
  type Heads,
  isFollowed,
  planPushes,
  type Push,
  type PushAction,
  queued,
  statusOfPush,
} from '../../plan/pushes.ts'
import { fileDigest, type FileRecord, withApproval, withDraftChoice } from '../../plan/stored-file.ts'
import { PushRunner } from '../jobs/push-runner.ts'
import { orphanedPreviews, ownPreview } from './branch-previews.ts'
import { ChecksGate } from './checks-gate.ts'
import { type PushChange, PushStore } from './push-store.ts'
import { remoteOf, type RepositoryRecord } from './repository-record.ts'
import { ForgeReporter } from './forge-reporter.ts'
import type { Turns, Watched, WatcherNeeds } from './watcher-needs.ts'
import { withTrial } from '../../plan/push-trial.ts'

export const POLL_MS = 30_000

/** Polls one repository, and performs the actions of {@link planPushes}. */
export class RepositoryWatcher {
  record: RepositoryRecord
  /** From the last poll, if that succeeded. */
  heads: Heads | undefined
  failure: { message: string; sinceMs: number } | undefined
  readonly #needs: WatcherNeeds
  readonly #turns: Turns
  readonly #otherBranches: (record: RepositoryRecord) => string[]
  readonly #store: PushStore
  readonly #runner: PushRunner
  readonly #reporter: ForgeReporter
  readonly #gate: ChecksGate
  readonly #active = new Map<string, Promise<void>>()
  readonly #polls = new SerialQueue()
  readonly #stopped = new AbortController()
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
    this.#store = new PushStore(needs.store, record.name)

    const { signal } = this.#stopped
    const watched: Watched = { needs, signal, store: this.#store, record: () => this.record, heads: () => this.heads }
    this.#reporter = new ForgeReporter(watched)
    this.#gate = new ChecksGate(watched, () => this.#advance())
    this.#runner = new PushRunner(watched, turns, () => this.#reporter.reportSoon())
  }

  get pushes(): ReadonlyMap<string, Push> {
    return this.#store.pushes
  }

  get file(): FileRecord | undefined {
    return this.#store.file
  }

  get statusError(): string | undefined {
    return this.#reporter.error
  }

  async start(firstPollMs: number): Promise<void> {
    await this.#store.load(this.record.branch)
    this.#timer = this.#needs.clock.after(firstPollMs, () => void this.poll())
  }

  /** Applies new settings for the same branch. */
  update(record: RepositoryRecord): void {
    // A new token may be allowed to send the statuses that the forge has refused.
    if (this.statusError !== undefined)
      for (const branch of this.pushes.keys()) this.#store.note(branch, { isReported: false })
    this.record = record
    this.heads = undefined
    this.#gate.reset()
  }

  /** Returns the previews that the next poll removes, because the pattern no longer matches their branches. */
  unwantedPreviews(): PreviewStatus[] {
    const unfollowed = [...this.pushes.values()].filter(({ branch }) => !isFollowed(this.record, branch))
    return unfollowed.flatMap((push) => ownPreview(this.#needs.previews.list(), this.record.url, push) ?? [])
  }

  /** Kills the jobs. An operation that one of them has begun continues. */
  async stop(): Promise<void> {
    this.#stopped.abort(new Error('the repository is no longer watched'))
    this.#timer?.cancel()
    await Promise.all([this.#polls.settled, this.#reporter.settled, this.#gate.settled, ...this.#active.values()])
    await this.#store.settled
  }

  /** Stops for good. A preview whose first deploy had not begun would keep waiting, and count towards the limit, so it is removed. */
  async disconnect(): Promise<void> {
    await this.stop()

    const previews = this.#needs.previews.list()
    const unfinished = [...this.pushes.values()].filter(({ state }) => state === 'waiting' || state === 'running')
    const reserved = unfinished.flatMap((push) => ownPreview(previews, this.record.url, push) ?? [])
    await this.#removePreviews(reserved.filter(({ state }) => state === 'waiting'))
  }

  /** Resolves after a poll that began after this call. Calls share a poll that has yet to begin. Never rejects. */
  poll(): Promise<void> {
    return this.#polls.runMerged(() => this.#poll())
  }

  /** Queues the head of a branch, even if it was deployed before or would be skipped. @throws {DeployError} */
  async redeploy(branch: string, skipsChecks = false): Promise<void> {
    const commit = await this.#headOf(branch)
    this.#runner.requested.set(branch, commit)
    if (skipsChecks) await this.#gate.bypass(branch, commit)
    // A running deploy is not repeated.
    if (!this.#active.has(branch)) this.#begin({ kind: 'queue', branch, commit })
    await this.#store.settled
  }

  /** @throws {P2PError} unless the push that the user has seen is still the branch's head, and they may approve it */
  async approve(seen: ApprovePush, { by, rank }: { by: string; rank: Approver }): Promise<void> {
    const { branch = this.record.branch } = seen
    const head = await this.#headOf(branch)
    const push = this.pushes.get(branch)
    const refused = (cause: string): DeployError =>
      new DeployError('P2P_DEPLOY_REFUSED', `Nothing was approved: ${cause}`)

    const planned = push?.commit === head ? statusOfPush(push).commit : head
    if (!planned.startsWith(seen.commit))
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

    const saved = this.#store.change(branch, () => this.#approvalOf(push, by))
    this.#track(
      branch,
      saved.catch(() => {}),
    )
    await saved
  }

  #approvalOf(held: Push, by: string): PushChange {
    const { clock, projects } = this.#needs
    const { displaced, keptCommit, withHead } = held
    const approved = [...(held.approved ?? []), ...(held.questions ?? [])]

    const next = queued({ ...held, atMs: clock.wallMs() }, held)
    const push = { ...next, displaced, keptCommit, withHead, approved, approvedBy: by, isRequested: true }
    if (!held.isDraft) return { push, log: null }

    // If no file has ever worked, there is none to return to.
    const hasWorked = projects.revisions(held.project).some(({ state }) => state === 'succeeded')
    return { push, log: null, file: withApproval(this.file), previousFile: hasWorked ? this.file?.approved : undefined }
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
    await this.#store.change(branch, (push) => {
      this.#stopped.signal.throwIfAborted()
      const file = change(this.requireFile())
      if (file.draft && push?.hasOwnFile)
        throw new DeployError('P2P_DEPLOY_REFUSED', 'The repository has its own project file now. Change that one')
      return { file }
    })
    await this.poll()
    await this.#store.settled
  }

  /** Without a repository, the latest push is the head. */
  #followFile(): void {
    const {
      file,
      record: { branch },
    } = this
    if (!file?.isStandalone) return
    const commit = this.pushes.get(branch)?.commit ?? fileDigest(file)
    this.heads = { commits: new Map([[branch, commit]]), atMs: this.#needs.clock.wallMs() }
  }

  /** Asks the repository for the commit of a branch that is deployed. @throws {DeployError} */
  async #headOf(branch: string): Promise<string> {
    await this.poll()
    if (branch !== this.record.branch && !this.pushes.has(branch) && !this.#active.has(branch))
      throw this.#unknown(branch)
    const commit = this.heads?.commits.get(branch)
    if (commit !== undefined) return commit
    throw new DeployError('P2P_DEPLOY_REFUSED', this.failure?.message ?? `The repository has no branch ${branch}`)
  }

  /** @param pollsFirst makes sure that a commit that was just pushed is known */
  async log(branch: string, pollsFirst: boolean): Promise<PushLog> {
    if (pollsFirst) {
      await this.poll()
      await this.#store.settled
    }
    const push = this.pushes.get(branch)
    if (!push) throw this.#unknown(branch)
    return { push: withTrial(statusOfPush(push), this.#needs.projects), log: await this.#runner.readLog(branch) }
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
    this.#timer = clock.after(this.#turns.pollEveryMs(), () => void this.poll())
    // A restored state may name a repository that has since been disconnected.
    if (recovery.pendingSinceMs !== undefined) return
    if (this.file?.isStandalone) return this.#advance()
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

  async #removeOrphans(): Promise<void> {
    const { record, heads } = this
    if (heads) await this.#removePreviews(orphanedPreviews(this.#needs.previews.list(), record, heads, this.pushes))
  }

  async #removePreviews(unwanted: readonly PreviewStatus[]): Promise<void> {
    const { previews, log } = this.#needs
    for (const { project, name, branch, runsAs } of unwanted) {
      await previews.remove(project, name, pushActorOf(runsAs)).catch((error: unknown) => {
        log.warning('Failed to remove a preview', { repository: this.record.name, branch, reason: messageOf(error) })
      })
    }
  }

  #advance(): void {
    if (this.#stopped.signal.aborted) return
    this.#followFile()

    const active = new Set(this.#active.keys())
    for (const action of planPushes(this.record, [...this.pushes.values()], this.heads, active, this.file))
      this.#begin(action)
    this.#gate.readSoon()
    this.#reporter.reportSoon()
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

  #perform(action: PushAction): Promise<void> {
    const { branch } = action
    if (action.kind === 'queue') return this.#queue(branch, action.commit)

    const push = this.pushes.get(branch) as Push
    if (action.kind === 'deploy') return this.#runner.deploy(push)
    if (action.kind === 'resume') return this.#runner.resume(push)
    if (action.kind === 'forget') return this.#forget(push)
    return this.#store.change(branch, (now) => ({ push: now?.displaced ?? null, log: null }))
  }

  #queue(branch: string, commit: string): Promise<void> {
    const isMain = branch === this.record.branch
    const project = isMain ? this.record.name : previewProjectOf(this.record.project, previewNameOf(branch))
    const earlier = this.pushes.get(branch)

    // Connecting a repository asks for its first deploy, and approving a file asks for the next one.
    const isExpected = isMain && (!earlier || this.#store.previousFile !== undefined)
    const isRequested = isExpected || this.#runner.requested.get(branch) === commit
    const next = { ...queued({ branch, commit, project, atMs: this.#needs.clock.wallMs() }, earlier), isRequested }

    const { file } = this
    return this.#store.change(branch, () => {
      if (!isMain) return { push: this.#gate.admit(next), log: null }
      // The draft for which this push was queued may have been discarded. The approved file must not run instead.
      if (this.file !== file) return undefined

      const push = this.#gate.admit(withDraftChoice(next, earlier, file))
      if (!push.isDraft || !file) return { push, log: null }

      if (file.isStandalone) push.commit = fileDigest(file)
      return { push, log: null, file: { ...file, isPending: false } }
    })
  }

  async #forget(push: Push): Promise<void> {
    const { previews } = this.#needs
    const preview = ownPreview(previews.list(), this.record.url, push)
    if (preview && preview.state !== 'removing')
      await previews.remove(preview.project, preview.name, pushActorOf(push.project))

    this.#runner.requested.delete(push.branch)
    this.#gate.forget(push.branch)
    await this.#store.change(push.branch, () => ({ push: null, log: null }))
  }
}
