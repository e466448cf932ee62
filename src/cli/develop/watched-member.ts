import { basename } from 'node:path'
import { messageOf } from '../../base/errors.ts'
import { runsProgram } from '../../base/services/service-name.ts'
import type { LocalMember } from '../../project-file/develop/local-plan.ts'
import type { ServiceHost } from '../../runtime/index.ts'
import type { DevScreen } from './dev-screen.ts'
import { Reloader } from './reloader.ts'
import { SavedChanges } from './saved-changes.ts'
import { SourceWatch } from './source-watch.ts'
import { isMigration, isNotSource, isSettingsFile, restartsService, type WatchedFolder } from './saved-file.ts'

/** The project has its own watch. */
const PROJECT_FILE = /^p2p\.ya?ml$/

/** Editors often write several times per save. */
const DEBOUNCE_MS = 20

export interface WatchedMemberNeeds {
  services: ServiceHost
  screen: DevScreen
  wallMs: () => number
  /** Called after each successful reload. */
  onLoaded: (name: string) => Promise<void>
  /** Deploys again if the service was left out or has failed to start, or does so in the current deploy. @returns whether it already has */
  retry: (service: string) => boolean
  /** Asks for another deploy of the project. */
  redeploy: () => void
}

/** A service of a project, which follows the changes in its folder. */
export class WatchedMember {
  readonly #needs: WatchedMemberNeeds
  readonly #watch: SourceWatch
  readonly #reloader = new Reloader(() => this.#reload(), DEBOUNCE_MS)
  readonly #changes = new SavedChanges()
  readonly #folder: string
  readonly #local: LocalMember
  #savedMs: number | undefined
  #hasMentionedReleaseCommand = false

  /** @param otherFolders the folders of other services inside this one's */
  constructor(needs: WatchedMemberNeeds, local: LocalMember, folder: string, otherFolders: readonly string[]) {
    this.#needs = needs
    this.#local = local
    this.#folder = folder

    const isIgnored = (path: string): boolean => otherFolders.includes(path) || isNotSource(this.#watched, path)
    this.#watch = new SourceWatch(folder, (path) => this.#saved(path), isIgnored)
    void this.#followImports()
  }

  unwatch(): void {
    this.#watch.close()
  }

  async stop(): Promise<void> {
    this.unwatch()
    await this.#reloader.stop()
  }

  get #watched(): WatchedFolder {
    const { source, manifest, keys } = this.#local
    const own = typeof keys.dev === 'object' ? keys.dev.watch : undefined
    const watch = source?.watch ?? (typeof own === 'string' ? [own] : (own ?? true))
    const isProgram = manifest?.kind === undefined || runsProgram(manifest.kind)
    return { folder: this.#folder, isProgram, watch }
  }

  #saved(path: string): void {
    const { services, retry, redeploy, wallMs } = this.#needs
    const { member, source, keys } = this.#local
    if (PROJECT_FILE.test(basename(path))) return
    if (isSettingsFile(this.#folder, path)) return redeploy()

    const watched = this.#watched
    const isWatched = restartsService(watched, path)
    const isSource = restartsService({ ...watched, watch: true }, path)
    const isOfReleaseCommand = isMigration(this.#folder, path)
    if ((isWatched || isSource || isOfReleaseCommand) && retry(member.name)) return
    if (isOfReleaseCommand) this.#mentionReleaseCommand()

    // A server that reloads by itself cannot do so once it has exited.
    const state = services.stateOf(member.name)
    const isDown = !state?.instances.some((each) => each.state === 'running' || each.state === 'starting')
    if (!isWatched && !(isDown && isSource)) return
    if (!source) return redeploy()

    // Each run of a job reads its files anyway. A service that has yet to start will too.
    if (keys.once || keys.cron !== undefined || !state || state.isStopped) return
    this.#savedMs ??= wallMs()
    this.#changes.add(path)
    this.#reloader.request()
  }

  /** A migration that ran as soon as it was created would be recorded as done before it had been written. */
  #mentionReleaseCommand(): void {
    const { member, keys, manifest } = this.#local
    if (this.#hasMentionedReleaseCommand || !(keys.release ?? manifest?.release)) return

    this.#hasMentionedReleaseCommand = true
    this.#needs.screen.say(`A migration of ${member.name} has changed. To run its release command, save p2p.yaml`)
  }

  /** Replaces the service's instances, and reports the result. Never rejects. */
  async #reload(): Promise<void> {
    const { services, screen, wallMs, onLoaded } = this.#needs
    const { name } = this.#local.member
    const hasChanged = await this.#changes.take()
    const savedMs = this.#savedMs ?? wallMs()
    this.#savedMs = undefined
    if (!hasChanged) return

    const running = (): string[] =>
      services.stateOf(name)?.instances.flatMap(({ id, state }) => (state === 'running' ? id : [])) ?? []
    const before = new Set(running())
    let answeredMs: number | undefined
    // The reload has ended when the new instance runs. `restart` itself resolves later, once the old instance has exited.
    const unsubscribe = services.onChange(() => {
      if (running().some((id) => !before.has(id))) answeredMs ??= wallMs()
    })

    screen.reloading()
    try {
      await services.restart(name)
      screen.reloaded(name, (answeredMs ?? wallMs()) - savedMs)
      await onLoaded(name).catch((error: unknown) => screen.say(messageOf(error)))
    } catch (error) {
      screen.refused(name, messageOf(error), running().length > 0)
    } finally {
      unsubscribe()
    }
    await this.#followImports()
  }

  async #followImports(): Promise<void> {
    await this.#watch.followImports().catch((error: unknown) => this.#needs.screen.say(messageOf(error)))
  }
}
