import { basename } from 'node:path'
import { messageOf } from '../../base/errors.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import type { ServiceState } from '../../runtime/index.ts'
import { DEBOUNCE_MS, type ServiceReloadNeeds, reloadService } from './reload-service.ts'
import { Reloader } from './reloader.ts'
import { SourceWatch } from './source-watch.ts'

/** The folder of a service under development. */
export interface DevelopedFolder {
  /** Path with symlinks resolved. */
  folder: string
  /** Symlink to the folder in the node's services directory. */
  link: string
}

/** A service outside a project, which is reloaded whenever its files change. */
export class DevelopedService {
  readonly #needs: ServiceReloadNeeds
  readonly #place: DevelopedFolder
  readonly #reloader = new Reloader(() => this.#reload(), DEBOUNCE_MS)
  readonly #watch: SourceWatch
  #savedMs: number | undefined

  constructor(needs: ServiceReloadNeeds, place: DevelopedFolder) {
    this.#needs = needs
    this.#place = place
    this.#watch = new SourceWatch(place.folder, () => this.changed())
    void this.#followImports()
    const { instances = [] } = this.#state() ?? {}
    const reason = instances.find((instance) => instance.state !== 'running')?.reason
    if (reason !== undefined) needs.screen.refused(this.name, reason, false)
    // The service was rejected before an instance was created, for example because a secret is missing. Load it again to obtain the error
    // message.
    else if (instances.length === 0) this.changed()
  }

  /** The service's name as defined in its code. Until the code has been loaded, the folder name is used. */
  get name(): string {
    return this.#state()?.name ?? nameOfFolder(this.#place.folder)
  }

  get folder(): string {
    return this.#place.folder
  }

  get link(): string {
    return this.#place.link
  }

  /** Whether the service serves HTTP requests. */
  get isWeb(): boolean {
    return this.#state()?.instances.some(({ isWeb }) => isWeb) === true
  }

  /** Schedules a debounced reload. */
  changed(): void {
    this.#savedMs ??= this.#needs.wallMs()
    this.#reloader.request()
  }

  unwatch(): void {
    this.#watch.close()
  }

  async stop(): Promise<void> {
    this.unwatch()
    await this.#reloader.stop()
  }

  #state(): ServiceState | undefined {
    return this.#needs.services.states().find(({ folder }) => folder === this.#place.link)
  }

  async #reload(): Promise<void> {
    const { services, screen, wallMs } = this.#needs
    const savedMs = this.#savedMs ?? wallMs()
    this.#savedMs = undefined
    const { name } = this
    const deployed = services.states().find((state) => state.name === name && state.origin === 'deployed')
    if (deployed) {
      const remedy = `run "p2p remove ${name} --profile dev" to use your local version`
      return screen.refused(
        name,
        `version ${deployed.version} is deployed to this node and takes precedence; ${remedy}`,
        true,
      )
    }

    await reloadService(this.#needs, { name: () => this.name, state: () => this.#state() }, savedMs)
    await this.#followImports()
  }

  async #followImports(): Promise<void> {
    await this.#watch.followImports().catch((error: unknown) => this.#needs.screen.say(messageOf(error)))
  }
}

/** Returns the default service name, used if the code does not set one. */
export function nameOfFolder(folder: string): string {
  return isServiceName(basename(folder)) ? basename(folder) : 'service'
}
