import { isOnline } from '../../../base/cluster/member.ts'
import { DeployError, messageOf } from '../../../base/errors.ts'
import { withoutPreview } from '../../../base/services/project-index.ts'
import type { UnusedDataAdmin } from '../../../data/contract/unused-data.ts'
import { previewPrefixOf } from '../../../pushes/contract/previews.ts'
import type { DeletionPlan, DeletionRequest, ProjectDeletions } from '../../contract/project-deletion.ts'
import { servicesOf, stillNeeded } from '../projects/project-services.ts'
import type { OrchestratorArtifacts } from '../orchestrator-artifacts.ts'
import type { RetainedBundles } from '../retained-versions.ts'
import type { DeletedProjects } from './deleted-projects.ts'
import { offlineText, ProjectErasure, type ProjectErasureNeeds } from './project-erasure.ts'
import {
  directoriesWithData,
  ownDirectories,
  ownSecrets,
  ownServices,
  variableNames,
  variableSecrets,
} from './project-property.ts'

export interface StoredDeletionsNeeds extends ProjectErasureNeeds {
  deleted: DeletedProjects
  unusedData: Pick<UnusedDataAdmin, 'list'>
  hasBackups: (directory: string) => boolean
  /** Leaves a directory's backups to the admins. */
  disownBackups: (directory: string) => Promise<void>
  artifacts: OrchestratorArtifacts
  retained: RetainedBundles
}

/**
 * Deletes projects. The order of the steps makes an interruption harmless: data goes before its passwords, and the name
 * stays taken until nothing is left. Repeating the deletion finishes it.
 */
export class StoredDeletions implements ProjectDeletions {
  readonly #needs: StoredDeletionsNeeds
  readonly #stopped = new AbortController()

  constructor(needs: StoredDeletionsNeeds) {
    this.#needs = needs
  }

  stop(): void {
    this.#stopped.abort(new Error('The coordinator stopped leading'))
  }

  hasRecord(project: string): boolean {
    return this.#needs.records.all().some(({ name }) => name === project)
  }

  deletedAtMs(name: string): number | undefined {
    return this.#needs.deleted.deletedAtMs(name)
  }

  whySecretIsNeeded(name: string): string | undefined {
    const { records, state } = this.#needs
    if (records.all().some((record) => variableSecrets(record).includes(name))) return 'a project variable uses it'

    const isPassword = state
      .directories()
      .some(({ bucket, secrets = {} }) => !bucket && Object.values(secrets).includes(name))
    return isPassword ? 'the data of a removed database needs it' : undefined
  }

  async plan(request: DeletionRequest): Promise<DeletionPlan> {
    const { state, records } = this.#needs
    const { project } = request
    const { data, problems } = await this.#findData(project)
    const services = servicesOf(project, state.plans())
    const secrets = ownSecrets(this.#needs, project, this.#secretPrefixes(request))
    const others = [...request.belongings, ...request.access()]

    const rows = [
      { what: 'Services', names: services },
      { what: 'Data', names: data },
      { what: 'Variables', names: variableNames(records.get(project)) },
      { what: 'Secrets', names: secrets.exclusive },
      ...others.map(({ what, names }) => ({ what, names })),
    ]
    const warnings = [...this.#dataWarnings(project, data), ...others.flatMap((each) => each.warnings ?? [])]
    if (secrets.shared.length > 0)
      warnings.push(
        `The cluster or another project also needs ${secrets.shared.join(', ')}. Such secrets are kept, and no member can take the name until an admin deletes them`,
      )

    const refusals = [
      ...stillNeeded(services, state.plans()),
      ...problems,
      ...others.flatMap((each) => each.refusals ?? []),
    ]
    return { project, data, deleted: rows.filter(({ names }) => names.length > 0), warnings, problems: refusals }
  }

  async delete(request: DeletionRequest, { deletesData }: { deletesData: boolean }): Promise<DeletionPlan> {
    const { deleted, log } = this.#needs
    const { project, by } = request
    if (deleted.inProgress.has(project))
      throw new DeployError('P2P_DEPLOY_BUSY', `${project} is already being deleted. Wait for that to finish`)

    deleted.inProgress.add(project)
    try {
      const plan = await this.plan(request)
      const refusals = [...plan.problems, ...(deletesData ? [] : missingConsent(plan.data))]
      if (refusals.length > 0)
        throw new DeployError('P2P_DEPLOY_REFUSED', `Project ${project} was not deleted: ${refusals.join('; ')}`)

      await this.#erase(request, deletesData).catch((error: unknown) => {
        const message = `The deletion of ${project} is unfinished: ${messageOf(error)}. To finish it, run again: p2p projects delete ${project}`
        throw new DeployError('P2P_DEPLOY_REFUSED', message, { project }, { cause: error })
      })
      log.info('Project deleted', { project, by })
      return plan
    } finally {
      deleted.inProgress.delete(project)
    }
  }

  async #erase(request: DeletionRequest, deletesData: boolean): Promise<void> {
    const { records, state, reconciler, deleted, clock, disownBackups } = this.#needs
    const { project, by } = request
    const erasure = new ProjectErasure(this.#needs, request)
    const { hosts, removedHosts = [] } = records.get(project)
    await erasure.removeServices([...hosts, ...removedHosts.map(({ host }) => host)])

    // A service may have written its first file since the plan, or while it stopped.
    if (!deletesData) {
      const { data, problems } = await this.#findData(project)
      requireNone([...problems, ...missingConsent(data)])
    }

    for (const belongings of request.belongings) await belongings.delete()

    const services = ownServices(this.#needs, project)
    const directories = ownDirectories(this.#needs, project)
    if (services.length > 0) requireNone(await erasure.eraseData(this.#stopped.signal))
    if (!(await erasure.forgetData())) throw new Error('a node still has its data')
    for (const directory of directories) await disownBackups(directory)
    await this.#discardBundles(project, services)

    await deleted.add({ project, names: [...services, ...directories], by, atMs: clock.wallMs() })
    await erasure.deleteSettings(this.#secretPrefixes(request))
    await reconciler.inTurn(() => state.forgetFormerServices(project))
    for (const access of request.access()) await access.delete()
  }

  /** The name's next owner could otherwise deploy the old code, and read it. */
  async #discardBundles(project: string, services: readonly string[]): Promise<void> {
    const { artifacts, retained, state } = this.#needs
    const bundles = (await artifacts.uploads?.list()) ?? []
    const { kept } = await retained.all()

    for (const { service, digest } of bundles) {
      const isOwn = services.includes(service) || withoutPreview(state.formerProjectOf(service) ?? '') === project
      if (isOwn && !kept.has(digest)) await artifacts.discard(digest)
    }
  }

  /** Asks every node, because any may have data that was set aside, which the name's next owner could restore. */
  async #findData(project: string): Promise<{ data: string[]; problems: string[] }> {
    const { unusedData, reconciler } = this.#needs
    if (ownServices(this.#needs, project).length === 0) return { data: [], problems: [] }

    const listed = await unusedData.list()
    const found = [...directoriesWithData(this.#needs, project), ...listed.copies.map(({ service }) => service)]
    const data = ownDirectories(this.#needs, project).filter((directory) => found.includes(directory))

    const offline = reconciler.planNodes().flatMap((node) => (isOnline(node) ? [] : node.nodeId))
    const problems = listed.silent_nodes.map(({ node_id: nodeId, reason }) =>
      offline.includes(nodeId) ? offlineText(nodeId) : `${nodeId} could not list its data: ${reason}`,
    )
    return { data, problems }
  }

  #dataWarnings(project: string, data: readonly string[]): string[] {
    const own = ownDirectories(this.#needs, project)
    const backedUp = own.filter(this.#needs.hasBackups)
    const withoutBackup = data.filter((directory) => !backedUp.includes(directory))
    const warnings: string[] = []

    if (withoutBackup.length > 0)
      warnings.push(`There is no backup of ${withoutBackup.join(', ')}, so that data is lost for good`)
    if (backedUp.length > 0)
      warnings.push(
        `The backups of ${backedUp.join(', ')} and their keys are kept, and only an admin can restore them. The project's secrets are not in them, so first save any database password or encryption key that this data needs`,
      )

    for (const { directory, project: owner, place } of this.#needs.state.directories())
      if (owner === project && place && !own.includes(directory))
        warnings.push(`The data in ${directory} is kept, because a service outside the project may have used it since`)
    return warnings
  }

  /** Secrets may also be named after a project's previews or services, unless something else has that name. */
  #secretPrefixes({ project, knownProjects }: DeletionRequest): string[] {
    const derived = [previewPrefixOf(project), ...ownServices(this.#needs, project)]
    return [project, ...derived.filter((name) => !knownProjects.includes(name) && !this.hasRecord(name))]
  }
}

function missingConsent(data: readonly string[]): string[] {
  if (data.length === 0) return []
  return [`it has data in ${data.join(', ')}. Use --delete-data to delete that too, or p2p remove to keep it`]
}

function requireNone(problems: readonly string[]): void {
  if (problems.length > 0) throw new Error(problems.join('; '))
}
