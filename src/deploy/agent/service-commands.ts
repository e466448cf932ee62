import { DeployError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { HostCommand, ServiceHost, ServiceSpec } from '../../runtime/index.ts'
import { directoriesOf } from '../contract/volumes.ts'
import type { AgentState } from './agent-state.ts'
import type { CurrentPlan } from './current-plan.ts'
import type { DataMoves } from './data-moves.ts'
import type { DataUsers } from './data-users.ts'
import type { ServiceReconciler } from './service-reconciler.ts'

export interface ServiceCommandsNeeds {
  nodeId: NodeId
  host: ServiceHost
  state: AgentState
  plan: CurrentPlan
  moves: DataMoves
  users: DataUsers
  reconcilers: ReadonlyMap<string, ServiceReconciler>
  onChange(): void
}

/** Tracks the commands, transfers and restores that use a service's data, and refuses those that would conflict with each other or with a move. */
export class ServiceCommands {
  readonly #needs: ServiceCommandsNeeds
  /** Services whose unused data is being restored or deleted. */
  readonly #changingUnusedData = new Set<string>()
  /** Number of running `p2p exec` commands by service. */
  readonly #counts = new Map<string, number>()

  constructor(needs: ServiceCommandsNeeds) {
    this.#needs = needs
  }

  /** Returns the number of running commands, if there are any. */
  count(service: string): number | undefined {
    return this.#counts.get(service)
  }

  /** Runs a `p2p exec` or release command, even if the service has no instance here. A move of the service waits for the command to exit. */
  async run(service: string, command: HostCommand, own?: ServiceSpec): ReturnType<ServiceHost['runCommand']> {
    const assignment = this.#needs.plan.assignment(service)
    if (assignment && this.#needs.moves.isInTransit(assignment)) {
      const message = `Service ${service} is being moved with its data. Run the command when the move has finished`
      throw new DeployError('P2P_DEPLOY_BUSY', message, { service })
    }
    const directories = assignment ? directoriesOf(assignment.deployment) : [service]
    if (directories.some((directory) => this.#changingUnusedData.has(directory))) {
      const message = `Unused data of ${service} is being restored or deleted. Run the command when that has finished`
      throw new DeployError('P2P_DEPLOY_BUSY', message, { service })
    }
    this.#add(service, 1)
    try {
      const spec = own ?? (await this.#needs.reconcilers.get(service)?.idleSpec(command.signal))
      return await this.#needs.host.runCommand(service, command, spec)
    } finally {
      this.#add(service, -1)
      const now = this.#needs.plan.assignment(service)
      if (!now || now.move) this.#wake(service)
    }
  }

  /** Exports or imports data. A transfer counts as a command, so a move waits for it. */
  async transfer<T>(service: string, work: () => Promise<T>): Promise<T> {
    this.#add(service, 1)
    try {
      return await work()
    } finally {
      this.#add(service, -1)
      // The service may have been waiting for its data, or for a move.
      this.#wake(service)
    }
  }

  /** Restores or deletes unused data. Like a transfer, this counts as a command. The service need not be in this node's plan. */
  async changeUnusedData(directory: string, work: () => Promise<void>): Promise<void> {
    const users = this.#needs.users.of(directory)
    const isMoving = users.some(({ move }) => move?.state === 'copying')
    const isBusy = (name: string): boolean => this.#counts.has(name) || this.#needs.state.run(name)?.state === 'running'
    if (isMoving || isBusy(directory) || users.some((user) => isBusy(user.service))) {
      const message = `A command, a job or a move is using the data of ${directory} on ${this.#needs.nodeId}. Try again when it has finished`
      throw new DeployError('P2P_DEPLOY_BUSY', message, { service: directory })
    }
    this.#add(directory, 1)
    this.#changingUnusedData.add(directory)
    try {
      await work()
    } finally {
      this.#changingUnusedData.delete(directory)
      this.#add(directory, -1)
      this.#wake(directory)
    }
  }

  /** @throws {DeployError} P2P_DEPLOY_BUSY unless the service is on this node, and stays there */
  requireSettled(service: string): void {
    const assignment = this.#needs.plan.assignment(service)
    if (!assignment) throw busyError(service, `${service} is not deployed on ${this.#needs.nodeId}`)
    if (assignment.move?.state === 'copying' || this.#needs.moves.isInTransit(assignment))
      throw busyError(service, 'It is being moved. Try again when the move has finished')
  }

  /** @throws {DeployError} P2P_DEPLOY_BUSY unless only instances and one transfer of the service are using the data directory */
  requireIdle(service: string, directory: string): void {
    const refuse = (message: string): never => {
      throw busyError(service, message)
    }
    this.requireSettled(service)
    if (this.#needs.state.run(service)?.state === 'running')
      refuse('The job is running. Try again when it has finished')
    if ((this.#counts.get(service) ?? 0) > 1)
      refuse('A command is using its data. Try again when the command has exited')
    for (const { service: other } of this.#needs.users.of(directory)) {
      if (other !== service && (this.#counts.has(other) || this.#needs.state.run(other)?.state === 'running'))
        refuse(`A command or a job run of ${other} is using the same data. Try again when it has finished`)
    }
  }

  /** Lets the services continue that may have waited for a command, or for the data that it brought. */
  #wake(name: string): void {
    const { plan, users, reconcilers } = this.#needs
    const assignment = plan.assignment(name)
    const sharing = (assignment ? directoriesOf(assignment.deployment) : [name]).flatMap((directory) =>
      users.of(directory),
    )
    for (const service of new Set([name, ...(assignment?.move?.group ?? []), ...sharing.map((user) => user.service)]))
      reconcilers.get(service)?.retryNow()
  }

  #add(service: string, change: number): void {
    const count = (this.#counts.get(service) ?? 0) + change
    if (count > 0) this.#counts.set(service, count)
    else this.#counts.delete(service)
    this.#needs.onChange()
  }
}

function busyError(service: string, message: string): DeployError {
  return new DeployError('P2P_DEPLOY_BUSY', message, { service })
}
