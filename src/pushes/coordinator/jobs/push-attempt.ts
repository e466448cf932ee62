import { basename } from 'node:path'
import { toSnakeCase } from '../../../base/json/field-names.ts'
import type { Semaphore } from '../../../base/async/semaphore.ts'
import { unstyled } from '../../../base/text/plain.ts'
import type { ProjectRequest, RevisionStatus } from '../../../deploy/contract/project.ts'
import { projectPlanText } from '../../../deploy/contract/text/plan-text.ts'
import { previewNameOf } from '../../contract/previews.ts'
import type { PushAccount } from '../../contract/push-account.ts'
import type { PackedPush, PushResult } from '../../contract/push-result.ts'
import { needsRehearsal } from '../../contract/needs-rehearsal.ts'
import type { PushClientInput } from '../../contract/repository.ts'
import type { FileReport } from '../../contract/stored-file.ts'
import { pushRefusal } from '../../plan/missing-sandbox.ts'
import type { AttemptResult, Push } from '../../plan/pushes.ts'
import { chooseCode, type CodeChoice, codeRevision, withdrawnFileRevision } from '../../plan/running-code.ts'
import { filesFor, isOnlyProposed, withProposal, withReview } from '../../plan/stored-file.ts'
import { remoteOf } from '../repositories/repository-record.ts'
import type { Watched } from '../repositories/watcher-needs.ts'
import { AttemptLog } from './attempt-log.ts'
import { followDeploy } from './follow-deploy.ts'
import type { PushJobResult } from './push-job.ts'
import { requestDigest, type ReviewInput, reviewPush } from './push-review.ts'
import { rehearsePush } from './rehearse-push.ts'

/** One attempt to deploy a push: {@link pack} runs its sandboxes, and {@link deploy} does the rest on the leader. */
export class PushAttempt {
  readonly #watched: Watched
  readonly #push: Push
  readonly #log: AttemptLog
  readonly #account: PushAccount
  readonly #preview: ProjectRequest['preview']
  readonly #running: RevisionStatus | undefined
  readonly #code: CodeChoice
  /** The commit that has been packed. */
  #commit = ''

  constructor(watched: Watched, push: Push, account: PushAccount, log: AttemptLog) {
    const { projects } = watched.needs
    const { name, project, url } = watched.record()

    this.#watched = watched
    this.#push = push
    this.#account = account
    this.#log = log
    this.#preview = push.project === name ? undefined : { project, name: previewNameOf(push.branch) }
    this.#running = codeRevision(projects.get(push.project)?.revision, projects.revisions(push.project))
    // Without a repository, the stored files are the code.
    this.#code = url === '' ? { kind: 'head' } : chooseCode(push, this.#running)
  }

  /** @returns what to plan, or the attempt's result if there is nothing to plan */
  async pack(): Promise<ReviewInput | AttemptResult> {
    // The settings of previews decide for their branches.
    const refusal = this.#preview ? undefined : pushRefusal(this.#watched.needs.nodes(), this.#watched.record())
    if (refusal !== undefined) return this.#fail(refusal)

    const { branch, commit: head } = this.#push
    const code = this.#code
    const commit = code.kind === 'running' ? code.commit : head
    const keptCommit = commit === head ? undefined : commit

    const omitsHead = code.kind === 'uncommitted' || keptCommit !== undefined
    if (this.#push.displaced)
      await this.#watched.store.update(branch, { keptCommit, omitsHead: omitsHead || undefined })
    if (code.kind === 'uncommitted') return this.#cannotKeep('it was deployed from files that are not committed')
    if (keptCommit)
      this.#log.write(`The running commit stays. ${head.slice(0, 7)}, the head of ${branch}, is not deployed`)

    return this.#packCommit(commit)
  }

  async #packCommit(commit: string): Promise<ReviewInput | AttemptResult> {
    const { branch } = this.#push
    const isKept = commit !== this.#push.commit
    this.#commit = commit

    const input = this.#clientInput()
    const { checkout, result } = await this.#runJob(commit, input)
    await this.#watched.store.update(branch, { subject: checkout?.subject })
    if (result.kind === 'skipped') return { state: 'succeeded', skip: 'marker' }
    if (result.kind === 'rehearsed') return { state: 'failed', message: 'The job returned the wrong kind of result' }

    if (isKept && result.file === 'own') return this.#cannotKeep('its commit has a project file of its own')
    const fileChange = await this.#recordFile(result.file)
    await this.#recordReview(result, input)

    if (result.kind === 'failure') {
      if (result.isTemporary) return { state: 'interrupted', message: result.message }
      if (isKept && !checkout) return this.#cannotKeep(`${commit.slice(0, 7)} cannot be fetched from the repository`)
      return { state: 'failed', message: result.message }
    }

    const request = this.#requestOf(result, checkout?.lacksCommits)
    const digest = this.#requestDigest(request, commit)
    await this.#watched.store.update(branch, { digest })

    const isUnrehearsed =
      request.rehearses && !this.#preview && !this.#watched.needs.projects.rehearsalStart(this.#push.project).request
    if (fileChange !== 'draft' && !isUnrehearsed && (await this.#isUnchanged(digest, input))) {
      this.#log.write('The commit changes nothing of the project, so it is not deployed')
      return { state: 'succeeded', skip: 'unchanged' }
    }
    return { ...this.#reviewInput(result, input), request, fileChange }
  }

  /** Plans the request, and deploys it unless the review rejects it. Resolves once that deploy has ended. */
  async deploy(input: ReviewInput, rehearsalTurn: Semaphore, isRehearsed = false): Promise<AttemptResult> {
    const { needs, store, signal } = this.#watched
    const { branch, project } = this.#push

    const { planned, shownPlan, findings, rejection } = await reviewPush(this.#account.plan, input)
    this.#log.write(projectPlanText(toSnakeCase(shownPlan), unstyled, { prunes: true }))

    // The findings are stored first, so that the next leader knows them too.
    await store.update(branch, findings)
    if (rejection) {
      this.#log.write('Nothing was changed')
      return rejection
    }

    const start = needs.projects.rehearsalStart(project)
    if (
      input.request.rehearses &&
      !this.#preview &&
      !isRehearsed &&
      needsRehearsal(toSnakeCase(planned.plan), start, true)
    ) {
      const job = { commit: this.#commit, input: this.#clientInput(true), log: this.#log }
      const rehearsal = { start, isIntended: input.request.isIntended === true }
      const result = await rehearsePush(
        this.#watched,
        { push: this.#push, account: this.#account, turn: rehearsalTurn },
        job,
        rehearsal,
      )
      if ('state' in result) return result

      // The cluster may have changed meanwhile, so it is planned again.
      const request = { ...input.request, rehearsed: result.rehearsed }
      const warnings = [...input.warnings, ...result.warnings.map((text) => this.#log.clean(text))]
      return this.deploy({ ...input, request, warnings }, rehearsalTurn, true)
    }

    signal.throwIfAborted()
    const operation = await this.#account.deploy(planned)
    const result = await followDeploy(this.#watched, project, operation, this.#log)

    if (result.state === 'succeeded') this.#log.write(needs.summary.ofProject(project, planned))
    return result
  }

  #clientInput(isRehearsal = false): PushClientInput {
    const { needs, store } = this.#watched
    const { path, environment, token: forgeToken } = this.#watched.record()
    const { token } = this.#account
    const preview = this.#preview

    const project = preview?.project ?? this.#push.project
    const variables = needs.pushVariables(project, isRehearsal || preview !== undefined)
    const secrets = Object.entries(variables.values).filter(([name]) => !variables.plain?.includes(name))
    this.#log.hide([token, forgeToken ?? token, ...secrets.map(([, value]) => value)])

    const target = preview ? { preview: preview.name } : { environment }
    const files = filesFor(store.file, this.#push)
    const setup = this.#push.isDraft && !store.file?.approved ? store.file?.setup : undefined
    const usesCompose = this.#usesCompose(project)
    return { token, variables, project, path, files, setup, usesCompose, ...target, ...needs.proposalDefaults() }
  }

  /** A project that was removed, or last deployed by a release that recorded no file, still has its last push. */
  #usesCompose(project: string): boolean {
    const { needs, store } = this.#watched
    const file = needs.projects.get(project)?.file
    if (file !== undefined) return !basename(file).startsWith('p2p.')

    return this.#push.deployed?.state === 'succeeded' && !store.file
  }

  #runJob(commit: string, input: PushClientInput): Promise<PushJobResult> {
    const { needs, signal, record } = this.#watched
    // Force-pushes to the branch of a preview are routine.
    const isCompared = this.#code.kind === 'head' && !this.#preview
    const runningCommit = isCompared ? this.#running?.source?.commit : undefined

    const remote = remoteOf(record(), needs)
    const maySkip = !this.#push.isRequested
    return needs.runJob({ remote, commit, runningCommit, input, maySkip, log: this.#log, signal })
  }

  #requestOf(packed: PackedPush, lacksCommits?: readonly string[]): ProjectRequest {
    // A stored project file is not a change of the pushed commit.
    const source = packed.request.source && { ...packed.request.source }
    delete source?.isModified

    const body = { ...packed.request, source, lacksCommits, prune: true, preview: this.#preview }
    const request = this.#account.requestOf(body)
    if (this.#code.kind !== 'running') return { ...request, isIntended: /\[intended\]/i.test(source?.subject ?? '') }

    // After a rollback during the checkout, this would no longer be the running code.
    return { ...request, kind: 'file', afterRevision: this.#push.afterRevision ?? 0 }
  }

  #reviewInput(packed: PackedPush, { variables }: PushClientInput): Omit<ReviewInput, 'request'> {
    const { needs, store } = this.#watched
    const { project, approved = [] } = this.#push

    // Only a Compose file takes its variables from secrets.
    for (const name of packed.request.isComplete ? [] : (variables.removed ?? []))
      this.#log.write(`${name} was removed, so its stored secret is not used. To use it, set it again with p2p env set`)

    const file = packed.file === 'stored' && !this.#preview ? store.file : undefined
    return {
      approved,
      places: packed.places,
      warnings: packed.warnings.map((text) => this.#log.clean(text)),
      withdrawnRevision: withdrawnFileRevision(file, this.#running, needs.projects.revisions(project)),
    }
  }

  /** Whether the commit asks for the same as the last push that was deployed. */
  async #isUnchanged(digest: string, input: PushClientInput): Promise<boolean> {
    const { deployed, isRequested } = this.#push
    if (isRequested || !deployed || this.#isMissingPreview()) return false
    if (digest === deployed.digest) return true

    // If that push was rolled back and the file has changed since, only the file may have made the digests differ.
    const fileChangedAtMs = this.#watched.store.file?.changedIn?.atMs ?? 0
    const hadOlderFile = deployed.state === 'succeeded' && (deployed.deployedAtMs ?? 0) < fileChangedAtMs
    return hadOlderFile && !this.#preview && digest === (await this.#digestOf(deployed.commit, input))
  }

  /** A source has its whole repository, but a change to files that its build does not use is no change of the project. */
  #requestDigest(request: ProjectRequest, commit: string): string {
    const services = request.services.map((each) => {
      const { artifact } = each.request
      if (!each.build || artifact === undefined) return each

      const origin = this.#watched.needs.sourceOrigin(this.#push.project, artifact)
      return { ...each, request: { ...each.request, artifact: origin } }
    })
    return requestDigest({ ...request, services }, commit)
  }

  /** Packs another commit with the current file. Its output would only confuse readers of the log. */
  async #digestOf(commit: string, input: PushClientInput): Promise<string | undefined> {
    const { needs, signal, record } = this.#watched
    const log = new AttemptLog(needs.clock)
    const job = { remote: remoteOf(record(), needs), commit, input, maySkip: false, log, signal }

    const { result } = await needs.runJob(job).finally(() => log.close())
    if (result.kind === 'failure' && result.isTemporary) throw new Error(result.message)
    return result.kind === 'request' ? this.#requestDigest(this.#requestOf(result), commit) : undefined
  }

  /** A preview that has expired, or could not be seeded, gets another attempt with any push. */
  #isMissingPreview(): boolean {
    const { projects, previews } = this.#watched.needs
    const { project } = this.#push
    if (!this.#preview) return false

    const hasFailed = previews.list().some(({ runsAs, state }) => runsAs === project && state === 'failed')
    return hasFailed || projects.servicesOf(project).length === 0
  }

  /** Records which file the main branch's job has read. */
  async #recordFile(report: FileReport | undefined): Promise<ReviewInput['fileChange']> {
    const { store } = this.#watched
    const { branch, isDraft } = this.#push
    if (report === undefined || this.#preview) return undefined
    if (report === 'stored') return isDraft ? 'draft' : undefined

    if (report !== 'own') {
      await store.change(branch, (push = this.#push) => ({
        push: { ...push, isDraft: true },
        file: withProposal(store.file, report),
      }))
      return 'draft'
    }

    if (!store.file) return undefined
    await store.change(branch, (push = this.#push) => ({
      push: { ...push, hasOwnFile: true, isDraft: undefined, displaced: undefined },
      file: isOnlyProposed(store.file) ? null : undefined,
    }))
    return store.file?.approved && 'takeover'
  }

  async #recordReview(
    { file, review }: Exclude<PushResult, { kind: 'rehearsed' }>,
    input: PushClientInput,
  ): Promise<void> {
    const { store } = this.#watched
    if (!review || this.#preview) return

    const files = typeof file === 'object' ? file.files : input.files
    await store.change(this.#push.branch, () => store.file && { file: withReview(store.file, files, review) })
  }

  #cannotKeep(cause: string): AttemptResult {
    const { project, branch } = this.#push
    const message = `The file cannot be deployed with the code that ${project} runs, because ${cause}. Push that code first, or replace it with the newest commit of ${branch}: p2p repos file ${project} --set FILE --head`
    return this.#fail(message)
  }

  #fail(message: string): AttemptResult {
    this.#log.write(`error: ${message}`)
    return { state: 'failed', message }
  }
}
