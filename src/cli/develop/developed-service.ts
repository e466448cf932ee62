import { existsSync, watch } from 'node:fs'
import { basename, dirname, join, sep } from 'node:path'
import { messageOf } from '../../base/errors.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import type { ProjectKeys } from '../../node/index.ts'
import { MAIN_FILES, packageFolders, type ServiceHost, type ServiceState } from '../../runtime/index.ts'
import { sourceFilesOf } from '../../service/index.ts'
import type { DevScreen } from './dev-screen.ts'
import { Reloader } from './reloader.ts'
import { watchFolder } from './watch-folder.ts'

const DEBOUNCE_MS = 20

/** The folder of a service under development. */
export interface DevelopedFolder {
  /** Path with symlinks resolved. */
  folder: string
  /** Symlink to the folder in the node's services directory. */
  link: string
  /** Set if a `p2p.yaml` lists it. */
  keys?: ProjectKeys
}

export interface DevelopedServiceNeeds {
  services: ServiceHost
  screen: DevScreen
  wallMs: () => number
  /** Called after each successful reload. */
  onLoaded: (name: string) => Promise<void>
}

/** A service that is reloaded whenever its files change. */
export class DevelopedService {
  readonly #needs: DevelopedServiceNeeds
  readonly #place: DevelopedFolder
  readonly #reloader = new Reloader(() => this.#reload(), DEBOUNCE_MS)
  readonly #unwatch: () => void
  #unwatchSources: () => void = () => {}
  #savedMs: number | undefined
  #isStopped = false

  constructor(needs: DevelopedServiceNeeds, place: DevelopedFolder) {
    this.#needs = needs
    this.#place = place
    this.#unwatch = watchFolder(place.folder, () => this.changed())
    void this.#watchSources()
    const { instances = [] } = this.#state() ?? {}
    const reason = instances.find((instance) => instance.state !== 'running')?.reason
    if (reason !== undefined) needs.screen.refused(this.name, reason, false)
    // The service was rejected before an instance was created, for example because a secret is missing. Load it again to obtain the error
    // message.
    else if (instances.length === 0) this.changed()
  }

  /** The service's name, from `p2p.yaml` or else from its code. Until the code has been loaded, the link's name is used. */
  get name(): string {
    return this.#state()?.name ?? basename(this.#place.link)
  }

  get folder(): string {
    return this.#place.folder
  }

  get link(): string {
    return this.#place.link
  }

  get host(): ServiceHost {
    return this.#needs.services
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
    this.#isStopped = true
    this.#unwatch()
    this.#unwatchSources()
  }

  async stop(): Promise<void> {
    this.unwatch()
    await this.#reloader.stop()
  }

  #state(): ServiceState | undefined {
    return this.#needs.services.states().find(({ folder }) => folder === this.#place.link)
  }

  async #reload(): Promise<void> {
    const { services, screen, wallMs, onLoaded } = this.#needs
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
    screen.reloading()
    const before = new Set(this.#running())
    let answeredMs: number | undefined
    // Measure the reload time up to the moment when the new instance is running. `restart` itself resolves later, once the old instance has
    // exited.
    const unsubscribe = services.onChange(() => {
      if (this.#running().some((id) => !before.has(id))) answeredMs ??= wallMs()
    })
    try {
      await services.restart(name)
      screen.reloaded(this.name, (answeredMs ?? wallMs()) - savedMs)
      await onLoaded(this.name).catch((error: unknown) => screen.say(messageOf(error)))
    } catch (error) {
      screen.refused(this.name, messageOf(error), this.#running().length > 0)
    } finally {
      unsubscribe()
    }
    await this.#watchSources()
  }

  #running(): string[] {
    const running = this.#state()?.instances.filter(({ state }) => state === 'running')
    return running?.map(({ id }) => id) ?? []
  }

  /** Updates the set of imported files that are watched, because an edit may have changed the imports. */
  async #watchSources(): Promise<void> {
    const before = this.#unwatchSources
    try {
      this.#unwatchSources = await watchSources(this.#place.folder, () => this.changed())
      before()
    } catch (error) {
      this.#needs.screen.say(messageOf(error))
    }
    if (this.#isStopped) this.#unwatchSources()
  }
}

/** Returns the default service name, used if the code does not set one. */
export function nameOfFolder(folder: string): string {
  return isServiceName(basename(folder)) ? basename(folder) : 'service'
}

/**
 * Watches a service's dependencies outside its folder: imported files and packages in the same repository.
 * @returns a function that stops watching
 */
async function watchSources(folder: string, onChange: () => void): Promise<() => void> {
  const main = MAIN_FILES.map((name) => join(folder, name)).find(existsSync)
  const shared = main === undefined ? [] : [...sourceFilesOf(main)].filter((file) => !file.startsWith(folder + sep))
  const linked = (await packageFolders(folder)).filter((path) => basename(path) !== 'node_modules')
  const ends = linked.map((path) => watchFolder(path, onChange))
  for (const directory of new Set(shared.map((file) => dirname(file)))) {
    const watcher = watch(directory, (_event, name) => {
      if (name !== null && shared.includes(join(directory, name))) onChange()
    })
    watcher.on('error', () => watcher.close())
    ends.push(() => watcher.close())
  }
  return () => ends.forEach((end) => end())
}
