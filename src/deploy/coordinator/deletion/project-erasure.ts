import type { NodeId } from '../../../base/cluster/identity.ts'
import { isOnline } from '../../../base/cluster/member.ts'
import { DeployError, messageOf } from '../../../base/errors.ts'
import { DATA_CHANGE_MS_MAX } from '../../../data/contract/time-limits.ts'
import { contextOfNode } from '../../../service/index.ts'
import type { TaskErasure } from '../../../tasks/contract/task-transfer.ts'
import type { HostRouter } from '../../contract/host-steps.ts'
import type { Projects } from '../../contract/project.ts'
import type { PlanNode } from '../../plan/index.ts'
import { directoriesIn } from '../../plan/move-group.ts'
import type { SecretStore } from '../../secrets/secret-store.ts'
import type { OperationRunner } from '../operations/operation-runner.ts'
import type { ProjectStore } from '../projects/project-store.ts'
import { withdrawGrants } from '../scopes/project-grants.ts'
import type { ServiceMoverNeeds } from '../service-mover.ts'
import { ownDirectories, ownSecrets, ownServices } from './project-property.ts'
import { callAgent } from '../call-agent.ts'

export interface ProjectErasureNeeds extends ServiceMoverNeeds {
  projects: Pick<Projects, 'remove'>
  runner: Pick<OperationRunner, 'ended'>
  records: ProjectStore
  secrets: SecretStore
  router: () => HostRouter
}

/** The steps that delete a project or a preview. Each can be repeated, also by the next leader. */
export class ProjectErasure {
  readonly #needs: ProjectErasureNeeds
  readonly #project: string
  readonly #by: string
  readonly #erasedOn = new Set<NodeId>()
  #hasDeletedRecord = false

  constructor(needs: ProjectErasureNeeds, { project, by }: { project: string; by: string }) {
    this.#needs = needs
    this.#project = project
    this.#by = by
  }

  /** @param hosts all that it has had, whose certificates are deleted too */
  async removeServices(hosts: readonly string[]): Promise<void> {
    const { projects, runner, router } = this.#needs
    const { id } = await projects.remove(this.#project, this.#by)
    const { state, message = '' } = await runner.ended(id)
    if (state === 'failed') throw new DeployError('P2P_DEPLOY_REFUSED', message)

    for (const host of hosts) await router().deleteCertificates(host)
  }

  /** Deletes its secrets, its variables and its record. @param prefixes see {@link ownSecrets} */
  async deleteSettings(prefixes: readonly string[]): Promise<void> {
    const { reconciler, records, secrets } = this.#needs
    await reconciler.inTurn(async () => {
      const { exclusive } = ownSecrets(this.#needs, this.#project, prefixes)
      for (const name of exclusive) await secrets.delete(name, this.#by, { isWithData: true })
    })
    await withdrawGrants(records, [this.#project, ...ownServices(this.#needs, this.#project)])
    await records.delete(this.#project)
    this.#hasDeletedRecord = true
  }

  /** @returns the reason for each node on which that has not happened yet */
  async eraseData(signal: AbortSignal): Promise<string[]> {
    const nodes = this.#needs.reconciler.planNodes().filter(({ nodeId }) => !this.#erasedOn.has(nodeId))
    const problems = await Promise.all(nodes.map((node) => this.#eraseOn(node, signal)))
    return problems.flat()
  }

  /** @returns false while a node that still belongs to the cluster has its data */
  forgetData(): Promise<boolean> {
    const { state, reconciler } = this.#needs
    return reconciler.inTurn(async () => {
      const directories = this.#directories()
      const records = state.directories().filter(({ project }) => project === this.#project)
      const holders = [
        ...directories.flatMap((directory) => state.dataLeftOn(directory)),
        ...records.flatMap(({ place }) => place?.nodeId ?? []),
      ]
      if (reconciler.planNodes().some(({ nodeId }) => holders.includes(nodeId) && !this.#erasedOn.has(nodeId)))
        return false
      for (const { directory } of records) await state.forgetDirectory(directory)
      for (const directory of directories) await state.forgetDataLeft(directory)
      return true
    })
  }

  /** A new preview may have taken the name, and its directories are in use. */
  #directories(): string[] {
    const used = this.#needs.state.plans().flatMap(directoriesIn)
    return ownDirectories(this.#needs, this.#project).filter((directory) => !used.includes(directory))
  }

  async #eraseOn(node: PlanNode, signal: AbortSignal): Promise<string[]> {
    const { nodeId } = node
    if (!isOnline(node)) return [offlineText(nodeId)]
    const params = { project: this.#project, directories: this.#directories() }
    try {
      await callAgent(this.#needs, nodeId, 'erase_project', params, DATA_CHANGE_MS_MAX, signal)
      await this.#eraseTasksOn(nodeId, signal)
    } catch (error) {
      return [`${nodeId}: ${messageOf(error)}`]
    }
    this.#erasedOn.add(nodeId)
    return []
  }

  /** A new preview may have taken the name, and keeps its own tasks. */
  async #eraseTasksOn(nodeId: NodeId, signal: AbortSignal): Promise<void> {
    const { calls, identity, records } = this.#needs
    const services = ownServices(this.#needs, this.#project)
    const successorId = this.#hasDeletedRecord ? records.get(this.#project).scope?.id : undefined
    const context = contextOfNode(this.#needs, identity, 'system', DATA_CHANGE_MS_MAX, signal)
    await calls.call('system/erase_tasks', { services, successorId } satisfies TaskErasure, context, nodeId)
  }
}

export function offlineText(nodeId: NodeId): string {
  return `${nodeId} is offline. If it will not return, run: p2p nodes remove ${nodeId}`
}
