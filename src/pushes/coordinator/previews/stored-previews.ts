import { DeployError, deployRefusal, messageOf } from '../../../base/errors.ts'
import { SerialQueue } from '../../../base/async/serial-queue.ts'
import { isServiceName } from '../../../base/services/service-name.ts'
import type { Timer } from '../../../base/time.ts'
import { StoredRehearsals, type StoredRehearsalsNeeds } from './stored-rehearsals.ts'
import { toCamelCase } from '../../../base/json/field-names.ts'
import { ALLOW_PREVIEWS, PREVIEW_LIMITS } from '../../contract/preview-schemas.ts'
import {
  type Previews,
  type PreviewSettings,
  type PreviewStatus,
  previewNameOf,
  previewPrefixOf,
  previewProjectOf,
} from '../../contract/previews.ts'
import { DEPLOY_REHEARSAL } from '../../contract/rehearsals.ts'
import { repositoryIdOf } from '../../contract/repository-id.ts'
import type { ProjectRequest, Projects } from '../../../deploy/contract/project.ts'
import type { Restores } from '../../../backups/contract/restore-operations.ts'
import { deploymentOf } from '../../../deploy/plan/index.ts'
import type { OperationRunner } from '../../../deploy/coordinator/operations/operation-runner.ts'
import { actorOf } from '../../../deploy/coordinator/operations/operation-text.ts'
import type { ServiceChanges } from '../../../deploy/coordinator/operations/service-changes.ts'
import { plansOf, projectTarget } from '../../../deploy/coordinator/projects/project-services.ts'
import { confineRequest } from './confine-request.ts'
import type { ProjectErasureNeeds } from '../../../deploy/coordinator/deletion/project-erasure.ts'
import { PreviewRemoval } from './preview-removal.ts'
import type { PreviewRecord, PreviewStore } from './preview-store.ts'
import type { ArtifactStore } from '../../../bundles/index.ts'
import { previewRefusal } from '../../plan/missing-sandbox.ts'

/** How often previews are checked for expiry, and a removal that had to wait is continued. */
const CHECK_MS = 5_000

export interface StoredPreviewsNeeds extends ProjectErasureNeeds {
  store: PreviewStore
  artifacts: Pick<ArtifactStore, 'get'>
  projects: Projects
  runner: OperationRunner
  restores: Pick<Restores, 'restore' | 'restorePoints'>
  changes: Pick<ServiceChanges, 'deploy'>
  unusedData: StoredRehearsalsNeeds['unusedData']
}

/** Who deploys a preview, and for what. */
interface Purpose {
  isAgent?: boolean | undefined
  isRehearsal?: boolean | undefined
  rehearsalId?: string | undefined
  isFromDeployer?: boolean | undefined
}

/** Decides which previews may exist, and seeds, expires and removes them. Their deploys are those of any project. */
export class StoredPreviews implements Previews {
  readonly rehearsals: StoredRehearsals
  readonly #needs: StoredPreviewsNeeds
  readonly #store: PreviewStore
  readonly #changes = new SerialQueue()
  readonly #stopped = new AbortController()
  /** These two are keyed by the project that a preview runs as. */
  readonly #working = new Set<string>()
  readonly #removals = new Map<string, PreviewRemoval>()
  #timer: Timer | undefined
  #unsubscribe: (() => void) | undefined

  constructor(needs: StoredPreviewsNeeds) {
    this.#needs = needs
    this.#store = needs.store
    this.rehearsals = new StoredRehearsals(needs)
  }

  start(): void {
    const { clock, reconciler } = this.#needs
    this.#timer = clock.every(CHECK_MS, () => this.#advance(() => true))
    this.#unsubscribe = reconciler.onChange(() => this.#advance(({ seed }) => seed !== undefined))
  }

  async stop(): Promise<void> {
    this.#stopped.abort(new Error('The coordinator stopped leading'))
    this.#timer?.cancel()
    this.#unsubscribe?.()
    await this.#changes.settled
  }

  settings(): PreviewSettings[] {
    return this.#store.settings.all().map((settings) => ({ ...PREVIEW_LIMITS, ...settings }))
  }

  allow(settings: PreviewSettings, by: string): Promise<void> {
    const { records, router } = this.#needs
    const { project } = settings
    return this.#changes.run(async () => {
      this.#requireOwnPrefix(project)
      await this.#store.settings.set(project, settings)
      if (settings.isPublic) return
      for (const { runsAs } of this.#previewsOf(project)) {
        const { hosts, knownServices } = records.get(runsAs)
        for (const { host, service, settings: rules } of hosts.flatMap((each) => router().find(each) ?? []))
          if (knownServices.includes(service) && !('login' in rules))
            await router().route({ host, service, login: 'viewer' }, [service], by)
      }
    })
  }

  disallow(project: string): Promise<void> {
    return this.#changes.run(async () => {
      if (!this.#store.settings.get(project)) throw deployRefusal(`Previews of ${project} are already not allowed`)
      await this.#store.settings.delete(project)
    })
  }

  list(): PreviewStatus[] {
    return this.#store.previews.all().map((record) => this.#statusOf(record))
  }

  isOfAgent(runsAs: string): boolean {
    const record = this.#store.previews.get(runsAs)
    return record?.isOfAgent === true && !record.removal
  }

  async reserve(project: string, branch: string, by: string, repositoryUrl: string): Promise<PreviewStatus> {
    const repository = repositoryIdOf(repositoryUrl)
    return this.#statusOf(await this.#renew(project, previewNameOf(branch), by, { branch, repository }))
  }

  /** Records a preview just before its deploy changes anything. @throws {DeployError} like {@link confine} */
  async admit(request: ProjectRequest, by: string): Promise<void> {
    const { project, preview, isAgent, isFromDeployer, confinement } = request
    const rehearsal = confinement?.rehearsedHosts && { hosts: confinement.rehearsedHosts, id: preview?.rehearsalId }
    if (preview) await this.#renew(preview.project, preview.name, by, { isAgent, isFromDeployer, rehearsal })
    else this.#requireOrdinary(project)
  }

  async remove(project: string, name: string, by: string, isAgent = false): Promise<PreviewStatus> {
    const record = await this.#changes.run(async () => {
      const found = this.#store.previews.get(previewProjectOf(project, name))
      if (isAgent && found?.project === project) requireOfAgent(found)
      if (found?.project === project) return this.#beginRemoval(found, by)
      const message = `${project} has no preview ${name}. List them with: p2p previews`
      throw new DeployError('P2P_DEPLOY_UNKNOWN_SERVICE', message, { project })
    })
    this.#advance(({ runsAs }) => runsAs === record.runsAs)
    return this.#statusOf(record)
  }

  confine(request: ProjectRequest): ProjectRequest {
    const { projects, secrets } = this.#needs
    const preview = request.preview ?? (request.rollback && this.#store.previews.get(request.project))
    if (!preview) {
      this.#requireOrdinary(request.project)
      return request
    }
    const runsAs = previewProjectOf(preview.project, preview.name)
    if (runsAs !== request.project)
      throw new DeployError('P2P_DEPLOY_INVALID', `This preview must be deployed as the project ${runsAs}`)
    return confineRequest(request, preview.name, {
      isBucket: (artifact) => this.#needs.artifacts.get(artifact)?.manifest.managedBucket !== undefined,
      settings: this.#check(preview.project, preview.name, {
        isAgent: request.isAgent,
        isFromDeployer: request.isFromDeployer,
        isRehearsal: request.preview?.isRehearsal,
        rehearsalId: request.preview?.rehearsalId,
      }),
      services: projects.servicesOf(runsAs),
      hasSecret: (name) => secrets.version(name) !== undefined,
      isForeignSecret: (name) => this.isForeignSecret(preview.project, name),
    })
  }

  /** Whether anything but a preview of the project uses the secret, or has stored it. */
  isForeignSecret(project: string, name: string): boolean {
    const { records, state } = this.#needs
    const isForeign = (other = ''): boolean => this.#store.previews.get(other)?.project !== project
    return (
      records.all().some((record) => record.secrets.includes(name) && isForeign(record.name)) ||
      state.deployments().some((each) => Object.values(each.secrets).includes(name) && isForeign(each.project))
    )
  }

  #previewsOf(project: string): PreviewRecord[] {
    return this.#store.previews.all().filter((record) => record.project === project && !record.removal)
  }

  #requireOwnPrefix(project: string): void {
    const prefix = previewPrefixOf(project)
    if (this.#needs.state.plan(prefix) ?? this.#needs.projects.get(prefix))
      throw deployRefusal(`Previews would share the secrets ${prefix}/… with ${prefix}. Remove or rename that first`)

    const isWithin = (inner: string, outer: string): boolean => `${inner}-`.startsWith(`${previewPrefixOf(outer)}-`)
    const other = this.settings().find((each) => isWithin(project, each.project) || isWithin(each.project, project))
    if (other) throw deployRefusal(`The names of previews of ${project} and ${other.project} would overlap. Rename one`)
  }

  /** A user's rehearsal needs no permission, because it gets no host and no data. */
  #settingsFor(project: string, { isAgent, isRehearsal }: Purpose): PreviewSettings {
    const allowed = this.#store.settings.get(project)
    if (allowed) return isRehearsal ? { ...allowed, seed: undefined } : allowed
    if (!isRehearsal || isAgent) {
      const fix = `p2p previews allow ${project}${isRehearsal ? '' : ' --hosts PATTERN'}`
      throw deployRefusal(`Previews of ${project} are not allowed. Ask an admin to run: ${fix}`)
    }

    this.#requireOwnPrefix(project)
    return { project, ...toCamelCase(ALLOW_PREVIEWS.parse({ hosts: [] })) }
  }

  #requireOrdinary(project: string): void {
    const record = this.#store.previews.get(project)
    if (record)
      throw deployRefusal(`${project} is a preview of ${record.project}. Deploy it with --preview ${record.name}`)
    const isPrefix = this.settings().some((settings) => previewPrefixOf(settings.project) === project)
    if (isPrefix || project.endsWith(previewProjectOf('', DEPLOY_REHEARSAL)))
      throw deployRefusal(`The name ${project} is reserved for previews. Use --preview NAME, or choose another name`)
  }

  /** @returns the settings that apply @throws {DeployError} unless the preview may be deployed now */
  #check(project: string, name: string, purpose: Purpose): PreviewSettings {
    const { isAgent, isRehearsal = false, rehearsalId } = purpose
    const { records, state, secrets, projects } = this.#needs
    const settings = this.#settingsFor(project, purpose)
    this.#requireSandbox(settings, purpose)
    const runsAs = previewProjectOf(project, name)
    if (!isServiceName(runsAs))
      throw deployRefusal(`The name ${runsAs} is longer than 63 characters. Choose a shorter one`)
    const record = this.#store.previews.get(runsAs)
    if (record?.project === project && !record.removal) {
      if (isRehearsal && record.rehearsal && record.rehearsal.id !== rehearsalId) throw rehearsalBusy(record)
      if (isAgent) requireOfAgent(record)
      if (isRehearsal !== (record.rehearsal !== undefined))
        throw deployRefusal(
          `${runsAs} is ${isRehearsal ? 'an ordinary preview' : 'in use by p2p try'}. Choose another name`,
        )
      return settings
    }
    if (name === DEPLOY_REHEARSAL && !isRehearsal)
      throw deployRefusal(`The name ${name} is reserved for the rehearsals of deploys. Give the preview another name`)
    const removal = this.#removals.get(runsAs)
    if (record?.removal && !removal?.isNameFree) {
      const cause = removal?.problem === undefined ? '' : ` (${removal.problem})`
      throw new DeployError('P2P_DEPLOY_BUSY', `${runsAs} is still being removed${cause}. Try again after that`)
    }
    const isTaken =
      (record && record.project !== project) ||
      records.all().some((other) => other.name === runsAs) ||
      projects.servicesOf(runsAs).length > 0 ||
      state.plan(runsAs) !== undefined ||
      state.formerServicesOf(runsAs).some((service) => state.dataLeftOn(service).length > 0) ||
      state.directories().some((directory) => directory.project === runsAs) ||
      secrets.facts(`${runsAs}/`).length > 0
    if (isTaken)
      throw deployRefusal(`A project, service or secret already has the name ${runsAs}. Give the preview another name`)
    // Previews must not be able to hold up production.
    if (name !== DEPLOY_REHEARSAL && this.#previewsOf(project).length >= settings.max)
      throw deployRefusal(
        `${project} has reached its limit of ${settings.max} previews. Remove one with: p2p previews remove ${project} NAME`,
      )
    if (settings.seed !== undefined && !isAgent && !this.#hasBackup(settings.seed))
      throw deployRefusal(
        `Previews of ${project} are seeded from ${settings.seed}, which has no backup. Create one with: p2p backups run ${settings.seed}`,
      )
    return settings
  }

  /** Whoever may deploy the project can already run code on its nodes, so their rehearsal adds no risk. */
  #requireSandbox(settings: PreviewSettings, { isRehearsal, isFromDeployer }: Purpose): void {
    if (isRehearsal && isFromDeployer) return

    const message = previewRefusal(this.#needs.reconciler.planNodes(), settings)
    if (message !== undefined) throw deployRefusal(message)
  }

  #hasBackup(project: string): boolean {
    const { projects, restores } = this.#needs
    return projects.servicesOf(project).length > 0 && restores.restorePoints(project).length > 0
  }

  /** Creates a preview's record, or postpones its expiry. @param branch is set by `reserve`, before the deploy begins */
  #renew(
    project: string,
    name: string,
    by: string,
    {
      branch,
      repository,
      isAgent,
      isFromDeployer,
      rehearsal,
    }: { branch?: string; repository?: string } & Pick<Purpose, 'isAgent' | 'isFromDeployer'> &
      Pick<PreviewRecord, 'rehearsal'>,
  ): Promise<PreviewRecord> {
    const runsAs = previewProjectOf(project, name)
    return this.#changes.run(async () => {
      const purpose = { isAgent, isFromDeployer, isRehearsal: rehearsal !== undefined, rehearsalId: rehearsal?.id }
      const { expireMs, seed } = this.#check(project, name, purpose)
      const from = isAgent ? undefined : seed
      const current = this.#previewsOf(project).find((record) => record.name === name)
      if (branch !== undefined && (current?.branch ?? branch) !== branch)
        throw deployRefusal(`The preview ${name} belongs to the branch ${current?.branch}. Rename the branch ${branch}`)
      // A failed seeding is repeated after the next deploy, which may fix it.
      const keepsData = current !== undefined && (current.problem === undefined || branch !== undefined)
      const deployedAtMs = this.#needs.clock.wallMs()
      const record: PreviewRecord = {
        project,
        name,
        runsAs,
        by,
        deployedAtMs,
        expiresAtMs: deployedAtMs + expireMs,
        branch: branch ?? current?.branch,
        repository: creatorOf(current, repository),
        ...(isAgent && { isOfAgent: true }),
        ...(rehearsal && { rehearsal }),
        ...(keepsData ? { seed: current.seed, problem: current.problem } : from !== undefined && { seed: { from } }),
      }
      await this.#store.previews.set(runsAs, record)
      this.#removals.delete(runsAs)
      return record
    })
  }

  async #beginRemoval(record: PreviewRecord, by: string): Promise<PreviewRecord> {
    if (record.removal) return record
    const { hosts, removedHosts = [] } = this.#needs.records.get(record.runsAs)
    const removal = { by, hosts: [...hosts, ...removedHosts.map(({ host }) => host)] }
    const removed = { ...record, removal, seed: undefined }
    await this.#store.previews.set(record.runsAs, removed)
    return removed
  }

  /** Changes a preview's record in its turn, unless this node has stopped leading. */
  #change(runsAs: string, change: (record: PreviewRecord) => Promise<unknown> | false): Promise<unknown> {
    return this.#changes.run(async () => {
      this.#stopped.signal.throwIfAborted()
      const record = this.#store.previews.get(runsAs)
      return record && change(record)
    })
  }

  /** Starts whatever is due for the chosen previews. Each has one task at a time. */
  #advance(isChosen: (record: PreviewRecord) => boolean): void {
    const { log, reconciler } = this.#needs
    if (!this.#timer || this.#stopped.signal.aborted || !reconciler.hasHeardFromNodes()) return
    for (const record of this.#store.previews.all().filter(isChosen)) {
      const { runsAs, seed, removal } = record
      const isOver = removal !== undefined || this.#hasExpired(record)
      if (this.#working.has(runsAs) || (!isOver && !(seed && this.#isDeployed(runsAs)))) continue
      this.#working.add(runsAs)
      void (seed && !isOver ? this.#seed(record, seed) : this.#continueRemoval(runsAs))
        .catch((error: unknown) => log.warning('Failed to update a preview', { runsAs, reason: messageOf(error) }))
        .finally(() => this.#working.delete(runsAs))
    }
  }

  /** A preview that is being deployed is still wanted. */
  #hasExpired({ runsAs, expiresAtMs, rehearsal }: PreviewRecord): boolean {
    const isBusy = this.#needs.runner.workingOn(projectTarget(runsAs)) !== undefined
    if (rehearsal) return this.rehearsals.isAbandoned(runsAs, isBusy)
    return expiresAtMs <= this.#needs.clock.wallMs() && !isBusy
  }

  #isDeployed(project: string): boolean {
    const { records, runner } = this.#needs
    return records.get(project).deploy?.state === 'succeeded' && !runner.workingOn(projectTarget(project))
  }

  async #continueRemoval(runsAs: string): Promise<void> {
    await this.#change(runsAs, (record) => this.#hasExpired(record) && this.#beginRemoval(record, 'expiry'))
    const { removal } = this.#store.previews.get(runsAs) ?? {}
    if (!removal) return
    const work = this.#removals.get(runsAs) ?? new PreviewRemoval(this.#needs, runsAs, removal)
    this.#removals.set(runsAs, work)
    if (!(await work.attempt(this.#stopped.signal))) return
    // A new preview may have taken the name.
    await this.#change(runsAs, (record) => record.removal === removal && this.#store.previews.delete(runsAs))
    this.#removals.delete(runsAs)
    this.rehearsals.forget(runsAs)
    this.#needs.log.info('Preview removed', { project: runsAs, by: removal.by })
  }

  /** Restores the seed into a preview whose first deploy has succeeded, and migrates it with the preview's release commands. */
  async #seed({ runsAs, by }: PreviewRecord, { from, operation }: NonNullable<PreviewRecord['seed']>): Promise<void> {
    const { restores, runner, changes, state } = this.#needs
    const save = (fields: Partial<PreviewRecord>): Promise<unknown> =>
      this.#change(runsAs, (record) => !record.removal && this.#store.previews.set(runsAs, { ...record, ...fields }))
    let failure: string | undefined
    try {
      const id = operation ?? (await restores.restore({ name: from, into: runsAs }, by)).id
      await save({ seed: { from, operation: id } })
      const restore = runner.get(id) && (await runner.ended(id))
      if (restore?.state === 'failed') throw deployRefusal(restore.message ?? 'the restore has failed')
      for (const { service } of plansOf(runsAs, state.plans()).filter((plan) => deploymentOf(plan).release)) {
        await changes.deploy({ service, repeatsRelease: true, reason: `seeded from ${from}` }, by)
        const running = runner.workingOn(projectTarget(runsAs))
        if (running) await runner.ended(running.id)
        const { state: result, reason } = state.plan(service)?.rollout ?? {}
        if (result !== 'succeeded') throw deployRefusal(`${service}: ${reason}`)
      }
    } catch (error) {
      if (!(error instanceof DeployError) || error.code === 'P2P_DEPLOY_BUSY') throw error
      failure = `Seeding from ${from} failed: ${error.message}. The preview's next deploy tries again`
    }
    await save({ seed: undefined, problem: failure })
  }

  #statusOf({ seed, problem, removal, isOfAgent: _isOfAgent, rehearsal, ...record }: PreviewRecord): PreviewStatus {
    const { hosts = [], source, deploy } = this.#needs.projects.get(record.runsAs) ?? {}
    const lost = hosts.filter(
      (host) => this.#needs.router().find(host)?.service.startsWith(`${record.runsAs}-`) === false,
    )
    const status = {
      ...record,
      hosts: hosts.filter((host) => !lost.includes(host)),
      source,
      ...(rehearsal && { isRehearsal: true }),
    }
    if (removal) return { ...status, state: 'removing', problem: this.#removals.get(record.runsAs)?.problem }
    if (!deploy) return { ...status, state: 'waiting' }
    if (deploy.state === 'running') return { ...status, state: 'deploying' }
    if (lost.length > 0)
      problem ??= `Another project has taken ${lost.join(', ')}. Give the preview another name or host`
    if (deploy.state === 'succeeded' && problem === undefined) return { ...status, state: seed ? 'seeding' : 'ready' }
    const reason = deploy.reason || deploy.steps.find((step) => step.state === 'failed')?.reason
    return { ...status, state: 'failed', problem: problem ?? reason }
  }
}

/** A preview keeps its creator, whoever deploys it later. @param repository is set if a push deploys it now */
function creatorOf(current: PreviewRecord | undefined, repository: string | undefined): PreviewRecord['repository'] {
  if (!current) return repository ?? null
  if (current.repository !== undefined) return current.repository
  // Its creator is unknown, but only a push gives it a branch.
  return current.branch === undefined ? null : repository
}

/** Any other preview may hold seeded data, or the secrets that a user deployed it with. */
function requireOfAgent({ name, isOfAgent }: PreviewRecord): void {
  if (!isOfAgent)
    throw deployRefusal(
      `An agent cannot change the preview ${name}, which someone else has deployed. Choose another name`,
    )
}

function rehearsalBusy({ project, name, by, isOfAgent }: PreviewRecord): DeployError {
  const message = `${actorOf(by)} is rehearsing another change of ${project}. To end that, run: p2p previews remove ${project} ${name}`
  return new DeployError('P2P_DEPLOY_BUSY', message, { rehearser: isOfAgent ? 'agent' : 'user' })
}
