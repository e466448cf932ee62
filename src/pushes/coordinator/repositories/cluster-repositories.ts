import { toBase64Url } from '../../../base/binary/bytes.ts'
import type { Component } from '../../../base/component.ts'
import { getJson, jsonValue, parseJsonValue, put, type StoreWrite } from '../../../base/store/control-store.ts'
import { DeployError, RpcError } from '../../../base/errors.ts'
import type { Random } from '../../../base/random.ts'
import { requireConfirmed } from '../../../base/cluster/recovery.ts'
import { Semaphore } from '../../../base/async/semaphore.ts'
import { SerialQueue } from '../../../base/async/serial-queue.ts'
import { isServiceName } from '../../../base/services/service-name.ts'
import type {
  ApprovePush,
  Approver,
  ConnectedRepository,
  PushLog,
  PushStatus,
  Repositories,
  RepositoryRequest,
  RepositoryStatus,
  Webhook,
} from '../../contract/repository.ts'
import { checksText, projectNameOf } from '../../contract/push-text.ts'
import { repositoryIdOf } from '../../contract/repository-id.ts'
import type { FileEdit, NewFile, StoredFile } from '../../contract/stored-file.ts'
import { type FileRecord, shownDraft, withEdit, withoutDraft } from '../../plan/stored-file.ts'
import { statusOfPush } from '../../plan/pushes.ts'
import { replacementOf, revisionAfter } from './push-replacement.ts'
import { fingerprintOf } from './git-remote.ts'
import { publicKeyLine } from './deploy-key.ts'
import { type findForge, isAuthentic } from './forge.ts'
import {
  branchKey,
  FILES_PREFIX,
  REPOSITORIES_PREFIX,
  type RepositoryRecord,
  standaloneRecord,
} from './repository-record.ts'
import { parseRepositoryUrl, withoutUser } from './repository-url.ts'
import { POLL_MS, RepositoryWatcher } from './repository-watcher.ts'
import type { Turns, WatcherNeeds } from './watcher-needs.ts'
import { accessOptionProblem, changeProblem, type Connection, probeRepository, refused } from './connection.ts'
import { withTrial } from '../../plan/push-trial.ts'
import { CLUSTER_LIMITS } from '../../../base/cluster/limits.ts'
import { type Holding, limitRefusal, type LimitUse } from '../../../base/cluster/limit-use.ts'
import type { ProjectMembers } from '../../../base/services/project-index.ts'
import { pushRefusal } from '../../plan/missing-sandbox.ts'

/** Each poll starts git, so many repositories are polled less often. */
const POLL_GAP_MS = 150

export interface RepositoriesNeeds extends WatcherNeeds {
  random: Random
  members?: ProjectMembers
  findForge: typeof findForge
}

/** The connected repositories. See docs/adr/0049-repositories.md. */
export class ClusterRepositories implements Repositories, Component {
  readonly name = 'repositories'
  readonly #needs: RepositoriesNeeds
  readonly #watchers = new Map<string, RepositoryWatcher>()
  readonly #turns: Turns = {
    polls: new Semaphore(8),
    deploys: new Semaphore(3),
    previews: new Semaphore(2),
    rehearsals: new Semaphore(2),
    pollEveryMs: () => Math.max(POLL_MS, this.#watchers.size * POLL_GAP_MS),
  }
  readonly #changes = new SerialQueue()
  readonly #stopped = new AbortController()

  constructor(needs: RepositoriesNeeds) {
    this.#needs = needs
  }

  async start(): Promise<void> {
    for (const { value } of await this.#needs.store.range(REPOSITORIES_PREFIX))
      await this.#watch(parseJsonValue(value) as RepositoryRecord, this.#watchers.size * POLL_GAP_MS)
    for (const { key, value } of await this.#needs.store.range(FILES_PREFIX)) {
      const name = key.slice(FILES_PREFIX.length)
      if (this.#watchers.has(name)) continue
      const { isStandalone, approved, draft } = parseJsonValue(value) as FileRecord
      if (isStandalone) await this.#watch(standaloneRecord(name, (approved ?? draft)?.by), 0)
    }
  }

  async stop(): Promise<void> {
    this.#stopped.abort(new RpcError('P2P_CLUSTER_NO_LEADER', 'This node has just lost the leadership. Try again'))
    await this.#changes.settled
    await Promise.all([...this.#watchers.values()].map((watcher) => watcher.stop()))
  }

  list(): RepositoryStatus[] {
    return [...this.#watchers.keys()].sort().map((name) => this.#statusOf(this.#require(name)))
  }

  /** Returns why each repository cannot be read, and its push, unless another deploy has succeeded since. */
  conditions(): {
    name: string
    failure: RepositoryWatcher['failure']
    push: PushStatus | undefined
    replacedBy: string | undefined
    isSandboxUnconfirmed: boolean
  }[] {
    return [...this.#watchers].map(([name, { record, failure, pushes }]) => {
      // A draft that waits, or has a mistake, is not a problem of the project.
      const push = pushes.get(record.branch)?.displaced ?? pushes.get(record.branch)
      return {
        name,
        failure,
        push: push && (push.isDraft || revisionAfter(this.#needs, push)) ? undefined : push,
        replacedBy: replacementOf(this.#needs, push),
        isSandboxUnconfirmed: record.isSandboxUnconfirmed === true,
      }
    })
  }

  async add(request: RepositoryRequest, by: string, isOwner = false): Promise<ConnectedRepository> {
    const { recovery, log, nodes } = this.#needs
    requireConfirmed(recovery, 'No repository can be connected')
    const watcher = await this.#changes.run(async () => {
      const record = await this.#recordOf(request, by, isOwner)
      this.#stopped.signal.throwIfAborted()
      const saved = await this.#save(record)
      log.info('Repository connected', { project: record.name, url: record.url, branch: record.branch, by })
      return saved
    })
    const { name, project, branch, previews, checks, token, forge, webhookSecret } = watcher.record
    const dropped = watcher.unwantedPreviews().map((preview) => preview.name)
    // The new settings may fix a push that has failed. The status shows a failure to read the branch.
    await (watcher.pushes.get(branch)?.state === 'failed' ? watcher.redeploy(branch).catch(() => {}) : watcher.poll())
    const allowsPreviews = this.#needs.previews.settings().some((settings) => settings.project === project)
    const refusal = pushRefusal(nodes(), watcher.record)
    const notes = [
      `Whoever can push to ${branch} now has the rights of a deploy token for ${name}: to run its services with network access, use the secrets under ${name}/, and claim unused hosts outside connected zones and other projects' domains`,
      `A push removes the services that have left the file, and keeps their data. If it needs more rights or would start with empty data, it waits for: p2p repos approve ${name}`,
      previews !== undefined &&
        (allowsPreviews
          ? `Each branch that matches ${previews} gets a preview`
          : `warning: branches get no preview until ${isOwner ? 'an admin runs' : 'you run'}: p2p previews allow ${project} --hosts PATTERN`),
      checks &&
        `A push waits for its commit's checks: ${checksText(checks)}. To deploy without them, run: p2p repos deploy ${name} --skip-checks`,
      checks &&
        forge?.hidesCheckRuns &&
        'warning: the token cannot read check runs, so only commit statuses and whole workflows count. For single jobs and the checks of other apps, use a classic token with the scope repo',
      dropped.length > 0 &&
        `warning: these previews are deleted with their data, because their branches no longer match: ${dropped.join(', ')}`,
      token !== undefined &&
        !forge &&
        'warning: no commit statuses are sent, because no API of GitHub, GitLab, Gitea or Bitbucket Cloud accepted the token. That is normal for a deploy token. If the forge has another address, add --forge-url',
      refusal !== undefined && `warning: ${refusal}`,
      watcher.record.withoutSandbox &&
        "warning: on a node without a sandbox, a commit can read that node's files. On a coordinator, those include the cluster's keys",
    ]
    return {
      repository: this.#statusOf(watcher),
      webhookSecret,
      notes: notes.filter((note) => typeof note === 'string'),
    }
  }

  async createFromFile(
    name: string,
    file: NewFile,
    by: string,
    prepare?: () => Promise<void>,
  ): Promise<RepositoryStatus> {
    const { recovery, projects, store, log } = this.#needs
    requireConfirmed(recovery, 'No project can be created')
    const watcher = await this.#changes.run(async () => {
      if (this.#watchers.has(name) || projects.servicesOf(name).length > 0)
        throw refused(`The project ${name} already exists. Choose another name`)
      const refusal = this.#roomProblem(name)
      if (refusal !== undefined) throw refused(refusal)
      await prepare?.()
      await this.#deletePushes(name)
      this.#stopped.signal.throwIfAborted()
      const record: FileRecord = { version: 1, isStandalone: true, isPending: true, draft: { ...file, by } }
      await put(store, FILES_PREFIX + name, jsonValue(record))
      log.info('Project file stored', { project: name, by })
      return this.#watch(standaloneRecord(name, by), POLL_MS)
    })
    await watcher.redeploy(watcher.record.branch)
    return this.#statusOf(watcher)
  }

  file(name: string): StoredFile {
    const watcher = this.#require(name)
    const { version, approved, draft } = watcher.requireFile()
    if (!draft?.review) return { version, approved, draft }

    const { values, names: variables = [] } = this.#needs.pushVariables(name, false)
    const missingAtPlan = watcher.pushes.get(watcher.record.branch)?.missingSecrets ?? []
    const missingSecrets = missingAtPlan
      .map((secret) => secret.replace(`${name}/`, ''))
      .filter((variable) => !Object.hasOwn(values, variable))
    return { version, approved, draft: shownDraft(draft, { variables, missingSecrets }) }
  }

  editFile(name: string, edit: FileEdit, by: string): Promise<RepositoryStatus> {
    return this.#changeFile(name, (file) => withEdit(file, edit, by))
  }

  discardDraft(name: string, version: number): Promise<RepositoryStatus> {
    return this.#changeFile(name, (file) => withoutDraft(file, version))
  }

  async #changeFile(name: string, change: (file: FileRecord) => FileRecord): Promise<RepositoryStatus> {
    requireConfirmed(this.#needs.recovery, 'No project file can be changed')
    const watcher = this.#require(name)
    await watcher.changeFile(change)
    return this.#statusOf(watcher)
  }

  remove(name: string): Promise<void> {
    const { store, log } = this.#needs
    return this.#changes.run(async () => {
      const watcher = this.#require(name)
      if (watcher.file?.isStandalone && watcher.file.approved && this.#needs.projects.servicesOf(name).length > 0)
        throw refused(`${name} has no repository, and still runs from its stored file. First run: p2p remove ${name}`)
      await store.transact({ operations: [{ type: 'delete', key: REPOSITORIES_PREFIX + name }] })
      this.#watchers.delete(name)
      await watcher.disconnect()
      await this.#releaseFile(name)
      await this.#deletePushes(name)
      log.info('Repository disconnected', { project: name })
    })
  }

  async deploy(name: string, branch: string | undefined, skipsChecks = false): Promise<RepositoryStatus> {
    requireConfirmed(this.#needs.recovery, 'No push can be deployed')
    const watcher = this.#require(name)
    await watcher.redeploy(branch ?? watcher.record.branch, skipsChecks)
    return this.#statusOf(watcher)
  }

  async approve(name: string, choice: ApprovePush, user: { by: string; rank: Approver }): Promise<RepositoryStatus> {
    requireConfirmed(this.#needs.recovery, 'No push can be approved')
    const watcher = this.#require(name)
    await watcher.approve(choice, user)
    this.#needs.log.info('Push approved', { project: name, commit: choice.commit, by: user.by })
    return this.#statusOf(watcher)
  }

  log(name: string, branch: string | undefined, pollsFirst: boolean): Promise<PushLog> {
    const watcher = this.#require(name)
    return watcher.log(branch ?? watcher.record.branch, pollsFirst)
  }

  async notify(name: string, webhook: Webhook): Promise<void> {
    const watcher = this.#watchers.get(name)
    if (!(await isAuthentic(webhook, watcher?.record.webhookSecret || 'none')) || !watcher?.record.url) {
      const message = 'The URL or the secret of the webhook is wrong. Use those that "p2p repos add" prints'
      throw new RpcError('P2P_AUTH_CREDENTIAL_INVALID', message)
    }
    void watcher.poll()
  }

  async #save(record: RepositoryRecord): Promise<RepositoryWatcher> {
    const { store } = this.#needs
    const { name } = record
    const saved: StoreWrite[] = [{ type: 'put', key: REPOSITORIES_PREFIX + name, value: jsonValue(record) }]
    const known = this.#watchers.get(name)
    if (!known || known.record.branch === record.branch) {
      await store.transact({ operations: saved })
      known?.update(record)
      return known ?? this.#watch(record, POLL_MS)
    }
    // Both branches now deploy another project, so their jobs must end, and their pushes no longer count.
    await known.stop()
    const forgotten = [known.record.branch, record.branch].flatMap((branch) => pushDeletions(name, branch))
    const attached: StoreWrite[] = known.file?.isStandalone ? [attachedFile(name, known.file)] : []
    await store.transact({ operations: [...saved, ...forgotten, ...attached] }).catch(async (error: unknown) => {
      await this.#watch(known.record, POLL_MS)
      throw error
    })
    return this.#watch(record, POLL_MS)
  }

  async #watch(record: RepositoryRecord, firstPollMs: number): Promise<RepositoryWatcher> {
    const watcher = new RepositoryWatcher(this.#needs, this.#turns, record, (current) =>
      this.#environmentBranches(current),
    )
    await watcher.start(firstPollMs)
    this.#watchers.set(record.name, watcher)
    return watcher
  }

  /** Returns the branches of a repository that deploy its project or an environment. A branch of another repository merely shares a name. */
  #environmentBranches({ project, url }: RepositoryRecord): string[] {
    const records = Array.from(this.#watchers.values(), ({ record }) => record)
    return records
      .filter((other) => other.project === project && repositoryIdOf(other.url) === repositoryIdOf(url))
      .map(({ branch }) => branch)
  }

  /**
   * Checks a request against the cluster and the repository, and returns the record to store. The settings that the
   * request omits are kept.
   * @param isOwner whether the request comes from a project's owner instead of an admin
   * @throws {DeployError}
   */
  async #recordOf(request: RepositoryRequest, by: string, isOwner: boolean): Promise<RepositoryRecord> {
    if (isOwner && request.withoutSandbox)
      throw refused('Only an admin can accept pushes without a sandbox. Ask one, or omit --without-sandbox')

    const connection = this.#resolveRequest(request, isOwner)
    const { known, name, project, previews, checks, isExternal } = connection
    const isWatched = this.#watchers.has(name)

    const problem =
      this.#nameProblem(connection) ??
      changeProblem(connection) ??
      this.#limitProblem(connection) ??
      accessOptionProblem(connection)
    if (problem !== undefined) throw new DeployError('P2P_DEPLOY_INVALID', problem)

    const { access, branch, forge } = await probeRepository(this.#needs, connection, this.#stopped.signal)

    // An interrupted removal may have left pushes or a stored file under this name.
    if (!isWatched) await Promise.all([this.#deletePushes(name), this.#releaseFile(name)])

    const {
      token: _token,
      forgeUrl: _forgeUrl,
      hostKey: _hostKey,
      switchBranch: _switchBranch,
      name: _name,
      ...settings
    } = request
    const webhookSecret = known?.webhookSecret ?? toBase64Url(this.#needs.random.bytes(32))
    return {
      ...known,
      ...settings,
      ...access,
      isExternal,
      name,
      project,
      branch,
      previews,
      checks,
      withoutSandbox: (request.withoutSandbox ?? known?.withoutSandbox) || undefined,
      isSandboxUnconfirmed: request.withoutSandbox === undefined ? known?.isSandboxUnconfirmed : undefined,
      forge,
      webhookSecret,
      by,
    }
  }

  /** Parses a request's URLs, and fills in what it omits from the stored record. @throws {DeployError} */
  #resolveRequest(request: RepositoryRequest, isOwner: boolean): Connection {
    const { environment } = request
    const project = request.project ?? this.#projectOf(request.url, request.token)
    const name = request.name ?? (environment === undefined ? project : `${project}-${environment}`)
    const forgeUrl = request.forgeUrl === undefined ? undefined : parseRepositoryUrl(request.forgeUrl)

    const known = this.#recordToChange(name, isOwner)
    const token = request.token ?? known?.token
    const url = parseRepositoryUrl(request.url, token)
    const branch = request.branch ?? known?.branch
    // A request with `previews: null` turns previews off.
    const previews = request.previews === null ? undefined : (request.previews ?? known?.previews)
    const checks = request.checks === null ? undefined : (request.checks ?? known?.checks)
    const isExternal = isOwner ? true : known?.isExternal

    return { request, known, name, project, url, forgeUrl, token, branch, previews, checks, isExternal }
  }

  /** Returns the repository connected under a name, if any. @throws {DeployError} if an owner may not edit it */
  #recordToChange(name: string, isOwner: boolean): RepositoryRecord | undefined {
    const record = this.#watchers.get(name)?.record
    // A project with only a stored file is watched too, but has no URL.
    if (!record?.url) return undefined

    if (isOwner && !record.isExternal)
      throw refused(
        `An admin has connected the repository of ${name}, and its credentials may open other code. Ask an admin, or run p2p repos remove ${name} and connect it with your own`,
      )
    return record
  }

  /** Checks the name. A new repository may take over an existing project only if the request names that project. */
  #nameProblem({ request, known, name, project }: Connection): string | undefined {
    if (!isServiceName(name)) return `The name ${name} is longer than 63 characters. Shorten it`

    if (request.project === undefined && !known) {
      const exists = this.#watchers.has(name) || this.#needs.projects.servicesOf(name).length > 0
      if (exists)
        return `The project ${name} already exists. Give this one another name, or confirm that the repository deploys it: --project ${project}`
    }

    if (request.name !== undefined && request.environment === undefined) return '--name requires --environment'
    return undefined
  }

  limitUse(): LimitUse {
    const holdings = (): Holding[] => [...this.#watchers.values()].map(({ record }) => [record.project, 1])
    return { limit: CLUSTER_LIMITS.repositories, used: this.#watchers.size, holdings }
  }

  #roomProblem(project: string): string | undefined {
    return limitRefusal(this.limitUse(), [[project, 1]], this.#needs.members)
  }

  /** Checks the limit on repositories, and that at most one of a project's repositories has previews. */
  #limitProblem({ known, project, previews }: Connection): string | undefined {
    const refusal = known ? undefined : this.#roomProblem(project)
    if (refusal !== undefined) return refusal
    if (previews === undefined) return undefined

    const rival = [...this.#watchers.values()].find(
      ({ record }) => record !== known && record.project === project && record.previews !== undefined,
    )
    if (rival) return `${rival.record.name} already has the previews of ${project}. Omit --previews`
    return undefined
  }

  /** Names a new project after its repository. */
  #projectOf(url: string, token: string | undefined): string {
    const followers = this.list().filter((each) => each.url !== '' && withoutUser(each.url) === withoutUser(url))
    const projects = new Set(followers.map(({ project }) => project))
    if (projects.size > 0)
      throw refused(
        `The repository already deploys ${[...projects].join(', ')}. Name the project to change or create with --project`,
      )
    const name = projectNameOf(parseRepositoryUrl(url, token).pathname)
    if (name === undefined) throw refused('Cannot name the project after this URL. Name it with --project')
    return name
  }

  /** Deletes the stored file of a project that is not watched. While the project runs, its next repository inherits the file. */
  async #releaseFile(name: string): Promise<void> {
    const { store, projects } = this.#needs
    const key = FILES_PREFIX + name
    const file = await getJson<FileRecord>(store, key)
    if (!file) return
    const isInUse = file.approved && projects.servicesOf(name).length > 0
    await store.transact({ operations: [isInUse ? attachedFile(name, file) : { type: 'delete', key }] })
  }

  async #deletePushes(name: string): Promise<void> {
    const { store } = this.#needs
    for (const { value } of await store.range(branchKey('push', name))) {
      const { branch } = parseJsonValue(value) as { branch: string }
      await store.transact({ operations: pushDeletions(name, branch) })
    }
  }

  #require(name: string): RepositoryWatcher {
    const watcher = this.#watchers.get(name)
    if (watcher) return watcher
    throw new DeployError('P2P_DEPLOY_UNKNOWN_REPOSITORY', `${name} has no repository. List them with: p2p repos`)
  }

  #statusOf({ record, heads, failure, pushes, statusError, file }: RepositoryWatcher): RepositoryStatus {
    const { name, url, project, branch, environment, path, previews, checks, deployKey, hostKeys, forge, by } = record
    const all = [...pushes.values()].map((push) => withTrial(statusOfPush(push), this.#needs.projects))
    return {
      name,
      url,
      project,
      branch,
      environment,
      path,
      previews,
      checks,
      withoutSandbox: record.withoutSandbox,
      by,
      statusError,
      state: failure ? 'unreachable' : heads ? 'connected' : 'unknown',
      error: failure?.message,
      head: heads?.commits.get(branch),
      checkedAtMs: heads?.atMs,
      storedFile: file && {
        version: file.version,
        isApproved: file.approved !== undefined,
        hasDraft: file.draft !== undefined,
        isPending: file.isPending === true,
      },
      lastPush: all.find((push) => push.branch === branch),
      replacedBy: replacementOf(this.#needs, pushes.get(branch)?.displaced ?? pushes.get(branch)),
      previewPushes: all.filter((push) => push.branch !== branch),
      deployKey: deployKey && publicKeyLine(deployKey, `p2p-${name}`),
      hostKeys: hostKeys.map((key) => `${key.split(' ')[0]} ${fingerprintOf(key)}`),
      forge: forge?.kind,
      webhookUrl: `${this.#needs.publicUrl()}/api/repos/${name}/webhook`,
    }
  }
}

function attachedFile(name: string, file: FileRecord): StoreWrite {
  return { type: 'put', key: FILES_PREFIX + name, value: jsonValue({ ...file, isStandalone: undefined }) }
}

function pushDeletions(name: string, branch: string): StoreWrite[] {
  return (['push', 'push-log', 'push-file'] as const).map((kind) => ({
    type: 'delete',
    key: branchKey(kind, name, branch),
  }))
}
