import { basename } from 'node:path'
import { hasPythonService } from '../../builds/detect/detect-service.ts'
import type { CliContext } from '../../client/context.ts'
import type { ServiceHost, ServiceSpec } from '../../runtime/index.ts'
import { DevScreen } from './dev-screen.ts'
import type { Developed, DevelopedOptions, ReadyNode } from './developed.ts'
import { type DevelopedFolder, DevelopedService } from './developed-service.ts'
import { developmentConfig } from './development-node.ts'
import { freePagePort, PageServer, serviceConnector } from './page-server.ts'

/** Services outside a project, which the node runs from its services directory. */
export class DevelopedFolders implements Developed {
  readonly screen: DevScreen
  readonly #cli: CliContext
  readonly #places: readonly DevelopedFolder[]
  readonly #options: DevelopedOptions
  /** Names of the secrets that each service needs, keyed by the path of the service's symlink. */
  readonly #secrets = new Map<string, readonly string[]>()
  /** The page server of each web service. */
  readonly #pages = new Map<DevelopedService, PageServer>()
  #services: DevelopedService[] = []
  #node: ReadyNode | undefined

  constructor(cli: CliContext, places: readonly DevelopedFolder[], options: DevelopedOptions) {
    this.#cli = cli
    this.#places = places
    this.#options = options
    this.screen = new DevScreen(cli, (service) => this.#folderOf(service), places.length > 1)
  }

  get summary(): string {
    const names = this.#services.map(({ name }) => name)
    return `${names.join(', ')} ${names.length === 1 ? 'is' : 'are'} reloaded on every save`
  }

  configOf(link: string): Readonly<Record<string, unknown>> {
    return developmentConfig(link)
  }

  inspectPortOf({ folder }: Pick<ServiceSpec, 'folder'>): number | undefined {
    const { inspectPort } = this.#options
    const index = this.#places.findIndex(({ link }) => link === folder)
    return inspectPort === undefined ? undefined : inspectPort + index
  }

  needsSecrets(link: string, names: readonly string[]): void {
    this.#secrets.set(link, names)
  }

  onSecret(name: string): void {
    for (const service of this.#services) if (this.#secrets.get(service.link)?.includes(name)) service.changed()
  }

  watch(services: ServiceHost): void {
    const needs = {
      services,
      screen: this.screen,
      wallMs: () => this.#cli.wallMs(),
      onLoaded: (name: string) => this.#loaded(name),
    }
    this.#services = this.#places.map((place) => new DevelopedService(needs, place))
  }

  async start(node: ReadyNode): Promise<void> {
    this.#node = node
    for (const { name, link, folder } of this.#services) {
      const port = hasPythonService(folder) ? undefined : this.inspectPortOf({ folder: link })
      if (port !== undefined) this.screen.say(`Debugger for ${name}: 127.0.0.1:${port}`)
    }
    for (const { name } of this.#services) await this.#loaded(name)
  }

  unwatch(): void {
    for (const service of this.#services) service.unwatch()
  }

  async stop(): Promise<void> {
    await Promise.all(this.#services.map((service) => service.stop()))
    for (const pages of this.#pages.values()) pages.stop()
  }

  #folderOf(name: string | undefined): string {
    const service = this.#services.find((each) => each.name === name)
    const place = this.#places.find(({ link }) => basename(link) === name) ?? this.#places[0]
    return service?.folder ?? (place as DevelopedFolder).folder
  }

  async #loaded(name: string): Promise<void> {
    if (!this.#node) return

    const service = this.#services.find((each) => each.name === name)
    if (service?.isWeb) await this.#showPages(this.#node, service)
    await this.#node.showCalls(name)
  }

  /** Reloads the service's open pages. On the first call, starts its page server. */
  async #showPages({ services }: ReadyNode, service: DevelopedService): Promise<void> {
    const known = this.#pages.get(service)
    if (known) {
      known.reload()
      return
    }

    const nameOf = (): string => service.name
    const pages = await PageServer.start({ connect: serviceConnector(services, nameOf), nameOf }, await freePagePort())
    this.#pages.set(service, pages)
    this.screen.say(`Preview ${service.name} at ${pages.url}`)
    this.#options.onSite(pages.url)
  }
}
