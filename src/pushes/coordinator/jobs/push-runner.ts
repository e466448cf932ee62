import { codeOf, DeployError, messageOf, P2PError } from '../../../base/errors.ts'
import { cutText } from '../../../base/text/cut-text.ts'
import { delay } from '../../../base/time.ts'
import type { OperationStatus } from '../../../deploy/contract/operation.ts'
import { type PushAccount, pushActorOf } from '../../contract/push-account.ts'
import { awaitsChecks, forPush } from '../../contract/push-text.ts'
import type { PushLog } from '../../contract/repository.ts'
import { afterAttempt, type AttemptResult, type Push, queued } from '../../plan/pushes.ts'
import { chooseCode, codeRevision, withdrawnFileRevision } from '../../plan/running-code.ts'
import { type FileRecord, withoutApproval } from '../../plan/stored-file.ts'
import { ownPreview } from '../repositories/branch-previews.ts'
import type { PushChange } from '../repositories/push-store.ts'
import type { Turns, Watched } from '../repositories/watcher-needs.ts'
import { AttemptLog } from './attempt-log.ts'
import { followDeploy } from './follow-deploy.ts'
import { PushAttempt } from './push-attempt.ts'

/** Interval between checks of an operation for which a push waits. */
const WAIT_MS = 1_000
const MESSAGE_CHARACTERS_MAX = 1_000

/** Gives each waiting push of one repository its attempt, and stores the result. */
export class PushRunner {
  /** The commit of each branch whose deploy a user has asked for. Its job may already have begun. */
  readonly requested = new Map<string, string>()
  readonly #watched: Watched
  readonly #turns: Turns
  readonly #onStart: () => void
  readonly #logs = new Map<string, AttemptLog>()

  constructor(watched: Watched, turns: Turns, onStart: () => void) {
    this.#watched = watched
    this.#turns = turns
    this.#onStart = onStart
  }

  async readLog(branch: string): Promise<PushLog['log']> {
    return this.#logs.get(branch)?.read() ?? this.#watched.store.readLog(branch)
  }

  /** Returns without an attempt if the push is overtaken or blocked while it waits. */
  async deploy(waiting: Push): Promise<void> {
    const { needs, record } = this.#watched
    await this.#waitForProject(waiting)

    const account = needs.openAccount(waiting.project, this.#isPreview(waiting) ? record().project : undefined)
    try {
      await this.#withLog(waiting.branch, (log) => this.#attempt(waiting, account, log))
    } finally {
      account.close()
    }
  }

  /** Finds out what became of an earlier leader's attempt. */
  resume(push: Push): Promise<void> {
    return this.#withLog(push.branch, async (log) => {
      const result = await this.#followRevision(push, log)
      return result ?? { state: 'interrupted', message: 'The leader stopped during the deploy' }
    })
  }

  async #withLog(branch: string, work: (log: AttemptLog) => Promise<AttemptResult | undefined>): Promise<void> {
    const log = new AttemptLog(this.#watched.needs.clock)
    this.#logs.set(branch, log)
    try {
      const result = await work(log)
      if (result) await this.#finish(branch, result, log)
    } finally {
      log.close()
      this.#logs.delete(branch)
    }
  }

  async #waitForProject({ branch, project }: Push): Promise<void> {
    const { needs, store, signal } = this.#watched

    for (let other = this.#runningOn(project); other; other = this.#runningOn(project)) {
      store.note(branch, { message: `Waiting for operation ${other.id} (${other.kind}) of ${project} to end` })
      await delay(needs.clock, WAIT_MS, signal)
    }
  }

  /** Only the sandboxes need a turn. Planning and building hold up no other project's push. */
  async #attempt(waiting: Push, account: PushAccount, log: AttemptLog): Promise<AttemptResult | undefined> {
    const { store, signal, record } = this.#watched
    const turns = this.#isPreview(waiting) ? this.#turns.previews : this.#turns.deploys
    if (turns.isFull && waiting.state === 'waiting')
      store.note(waiting.branch, { message: 'Waiting until the leader has checked out and packed other pushes' })

    const packInTurn = async () => {
      const push = await this.#begin(waiting)
      if (!push) return undefined

      const attempt = new PushAttempt(this.#watched, push, account, log)
      const packed =
        this.#refuseUnchecked(push) ?? (await attempt.pack().catch((error: unknown) => resultOfError(error, log)))
      return { push, attempt, packed }
    }
    const begun = await turns.run(packInTurn, signal, record().project)
    if (!begun) return undefined

    const { push, attempt, packed } = begun
    if ('state' in packed) return packed

    try {
      return await attempt.deploy(packed, this.#turns.rehearsals)
    } catch (error) {
      signal.throwIfAborted()
      return (await this.#followRevision(push, log)) ?? resultOfError(error, log)
    }
  }

  /** A change of the stored file may ask for the head, which must not evade its checks that way. */
  #refuseUnchecked(push: Push): AttemptResult | undefined {
    if (!awaitsChecks(push.displaced)) return undefined

    const { projects } = this.#watched.needs
    const { project, commit } = push
    const running = codeRevision(projects.get(project)?.revision, projects.revisions(project))
    if (chooseCode(push, running).kind !== 'head') return undefined

    const message = `The file cannot be deployed with ${commit.slice(0, 7)}, which has not passed its checks. Wait for them, or first run: p2p repos deploy ${project} --skip-checks`
    return { state: 'failed', message }
  }

  /** Marks a push as running, unless it can no longer begin. */
  async #begin(waiting: Push): Promise<Push | undefined> {
    const { needs, store, heads } = this.#watched
    const { branch, commit, project } = waiting

    store.note(branch, { message: waiting.message })
    if (heads()?.commits.get(branch) !== commit || this.#runningOn(project)) return undefined
    if (this.#isPreview(waiting) && !(await this.#reservePreview(waiting))) return undefined

    const push: Push = {
      ...waiting,
      state: 'running',
      message: undefined,
      blockedAtMs: undefined,
      isReported: false,
      attempts: waiting.attempts + 1,
      afterRevision: needs.projects.revisions(project)[0]?.number ?? 0,
      atMs: needs.clock.wallMs(),
    }
    await store.change(branch, () => ({ push }))
    this.#onStart()
    return push
  }

  /** A refusal costs no job, so this is repeated after every poll. */
  async #reservePreview({ branch, project, message: lastMessage }: Push): Promise<boolean> {
    const { needs, store, heads, record } = this.#watched
    try {
      await needs.previews.reserve(record().project, branch, pushActorOf(project), record().url)
      return true
    } catch (error) {
      if (!(error instanceof DeployError)) throw error

      const { message, code } = error
      const state = code === 'P2P_DEPLOY_BUSY' ? 'waiting' : 'failed'
      const blockedAtMs = heads()?.atMs ?? 0
      if (message === lastMessage) store.note(branch, { blockedAtMs })
      else await store.update(branch, { state, message, blockedAtMs, atMs: needs.clock.wallMs(), isReported: false })
      return false
    }
  }

  /** If an interrupted attempt has created a revision, that decides its result. */
  async #followRevision({ project, afterRevision = 0 }: Push, log: AttemptLog): Promise<AttemptResult | undefined> {
    const { projects, summary } = this.#watched.needs
    const revision = projects
      .revisions(project)
      .findLast(({ number, by }) => number > afterRevision && by === pushActorOf(project))
    if (!revision) return undefined

    const operation = this.#operationsOn(project).find((each) => each.revision === revision.number)
    if (!operation) {
      const state = revision.state === 'succeeded' ? 'succeeded' : 'failed'
      return { state, message: revision.failures?.[0]?.message, revision: revision.number, revisionAtMs: revision.atMs }
    }

    log.write(`Following the deploy of revision ${revision.number}, which had already begun`)
    const result = await followDeploy(this.#watched, project, operation, log)
    if (result.state === 'succeeded') log.write(summary.ofProject(project))
    return result
  }

  async #finish(branch: string, result: AttemptResult, log: AttemptLog): Promise<void> {
    const { needs, store, signal, record } = this.#watched
    signal.throwIfAborted()
    const push = store.pushes.get(branch) as Push
    const { commit, project } = push

    // A preview whose first deploy was refused or skipped must not count towards the limit.
    const preview = ownPreview(needs.previews.list(), record().url, push)
    if (preview?.state === 'waiting' && (result.state === 'failed' || result.skip))
      await needs.previews.remove(preview.project, preview.name, pushActorOf(project))

    const message = result.message && cutText(forPush(log.clean(result.message)), MESSAGE_CHARACTERS_MAX)
    const next = this.#nextPush(push, { ...result, message })
    if (next.state !== 'waiting' && this.requested.get(branch) === commit) this.requested.delete(branch)

    await store.change(branch, () => ({ push: next, ...this.#settleFile(next, log), log: log.read() }))
    needs.log.info('Push ended', { project, branch, commit, state: next.state, reason: message })
  }

  #nextPush(push: Push, result: AttemptResult): Push {
    const { clock, projects } = this.#watched.needs
    // A user has asked for this commit while its job was deciding to skip it.
    if (result.skip && this.requested.get(push.branch) === push.commit)
      return { ...queued(push, push), isRequested: true }

    const next = afterAttempt(push, result, clock.wallMs())
    if (result.state !== 'succeeded' || result.skip || push.keptCommit !== undefined) return next

    const isIdle = result.revision === undefined
    return { ...next, resultingCommit: isIdle ? projects.get(push.project)?.revision?.source?.commit : push.commit }
  }

  /** Decides what the result of a push means for the stored file. */
  #settleFile(push: Push, log: AttemptLog): PushChange {
    const { file, previousFile } = this.#watched.store
    const { project, branch, state } = push
    if (!file || this.#isPreview(push) || state === 'waiting') return {}

    if (state === 'succeeded' && push.hasOwnFile) {
      log.write("The repository's project file has replaced the stored one")
      return { file: null, previousFile: null }
    }

    if (push.keptCommit !== undefined && !push.approval) {
      const command = state === 'failed' ? `p2p repos file ${project} --set FILE --head` : `p2p repos deploy ${project}`
      log.write(`To deploy the file with the newest commit of ${branch}, run: ${command}`)
    }
    if (!previousFile) return {}

    if (state === 'succeeded') return { file: { ...file, changedIn: this.#fileChangeOf(push) }, previousFile: null }

    log.write('The new file is a draft again. Pushes keep using the previous one')
    const isDraft = push.displaced && true
    return { push: { ...push, isDraft }, file: withoutApproval(file, previousFile), previousFile: null }
  }

  /** An edit that changes nothing keeps the earlier edit's revision, unless it has brought the file in line with a rollback. */
  #fileChangeOf({ project, revision, atMs, deployedAtMs = atMs }: Push): FileRecord['changedIn'] {
    const { needs, store } = this.#watched
    const revisions = needs.projects.revisions(project)
    const running = codeRevision(needs.projects.get(project)?.revision, revisions)

    const isWithdrawn = withdrawnFileRevision(store.file, running, revisions) !== undefined
    const earlier = isWithdrawn ? undefined : store.file?.changedIn?.revision
    return { revision: revision ?? earlier, atMs: deployedAtMs }
  }

  #isPreview({ project }: Push): boolean {
    return project !== this.#watched.record().name
  }

  #runningOn(project: string): OperationStatus | undefined {
    return this.#operationsOn(project).find(({ state }) => state === 'running')
  }

  #operationsOn(project: string): OperationStatus[] {
    return this.#watched.needs.operations
      .list()
      .filter(({ scope, subject }) => scope === 'project' && subject === project)
  }
}

/** Only a lasting refusal is the commit's fault. Anything else gets another attempt. */
function resultOfError(error: unknown, log: AttemptLog): AttemptResult {
  if (codeOf(error) === 'P2P_DEPLOY_STALE_PROPOSAL')
    return { state: 'interrupted', message: 'The project has changed meanwhile, so the file is planned again' }

  log.write(`error: ${messageOf(error)}`)
  const isRefusal = error instanceof P2PError && !error.facts.retryable && error.code !== 'P2P_DEPLOY_BUSY'
  return { state: isRefusal ? 'failed' : 'interrupted', message: messageOf(error) }
}
