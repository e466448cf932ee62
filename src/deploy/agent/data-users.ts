import { DeployError } from '../../base/errors.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import type { ServiceHost } from '../../runtime/index.ts'
import { directoriesOf } from '../contract/volumes.ts'
import type { ServiceData } from '../../data/index.ts'
import { type Assignment, deploymentsIn } from '../model.ts'

export interface DataUsersNeeds {
  data: Pick<ServiceData, 'has'>
  host: Pick<ServiceHost, 'whileStopped'>
  assignments(): readonly Assignment[]
}

/** Relates the data directories on this node to the services that use them. A directory with volumes may have several, or only other, services. */
export class DataUsers {
  readonly #needs: DataUsersNeeds
  /** Two operations that each stop several services could otherwise wait for each other. */
  readonly #groupStops = new SerialQueue()

  constructor(needs: DataUsersNeeds) {
    this.#needs = needs
  }

  /** Lists the assignments that use a directory, beginning with the one that moves it. */
  of(directory: string): Assignment[] {
    const isMover = ({ service, move }: Assignment): boolean =>
      service === directory || (move?.carries?.some((part) => part.directory === directory) ?? false)
    return this.#needs
      .assignments()
      .filter(
        (assignment) => isMover(assignment) || deploymentsIn(assignment).flatMap(directoriesOf).includes(directory),
      )
      .sort((a, b) => Number(isMover(b)) - Number(isMover(a)))
  }

  /**
   * Chooses the directory to export or import: the one with the given volume, or else the service's own, unless all of its data is in another.
   * @throws {DeployError} P2P_DEPLOY_REFUSED if the service has no such volume, or the choice is ambiguous
   */
  async directoryFor(service: string, volume: string | undefined): Promise<string> {
    const { deployment } = this.#needs.assignments().find((assignment) => assignment.service === service) ?? {}
    const volumes = Object.values(deployment?.volumes ?? {})
    const refusalError = (problem: string): DeployError => {
      const names = volumes.map(({ name }) => name).join(', ')
      const fix = names === '' ? 'Omit --volume' : `Choose one of these with --volume: ${names}`
      return new DeployError('P2P_DEPLOY_REFUSED', `${service} ${problem}. ${fix}`, { service })
    }
    if (volume !== undefined) {
      const found = volumes.find(({ name }) => name === volume)
      if (!found) throw refusalError(`has no volume ${volume}`)
      return found.directory
    }
    const [first = service, ...others] = new Set(volumes.map(({ directory }) => directory))
    if ([first, ...others].includes(service) || (await this.#needs.data.has(service))) return service
    if (others.length > 0) throw refusalError('has volumes in several data directories')
    return first
  }

  /** Lists the volumes of a service that a transfer of the directory leaves out. */
  volumesOutside(service: string, directory: string): string[] {
    const { deployment } = this.#needs.assignments().find((assignment) => assignment.service === service) ?? {}
    return Object.values(deployment?.volumes ?? {}).flatMap((volume) =>
      volume.directory === directory ? [] : volume.name,
    )
  }

  /** Like {@link ServiceHost.whileStopped}, for all services that use a directory. `undo` depends on the first of them. */
  async whileStopped(
    directory: string,
    work: () => Promise<void>,
    undo?: () => Promise<void>,
  ): Promise<string | undefined> {
    const { host } = this.#needs
    const [first = directory, ...others] = this.of(directory).map(({ service }) => service)
    const stopping = async ([service, ...rest]: readonly string[]): Promise<string | undefined> => {
      if (service === undefined) return host.whileStopped(first, work, undo)
      let inner: string | undefined
      const own = await host.whileStopped(service, async () => {
        inner = await stopping(rest)
      })
      return inner ?? (own && `${service}: ${own}`)
    }
    return others.length > 0 ? this.#groupStops.run(() => stopping(others)) : stopping([])
  }
}
