import { realpathSync } from 'node:fs'
import type { Files } from '../../base/files.ts'
import type { Logger } from '../../base/log.ts'
import type { NodePaths } from '../../base/node-paths.ts'
import type { Clock } from '../../base/time.ts'
import { OrphanReaper } from './orphan-reaper.ts'
import { ExecFiles, memoryDirectories } from './exec-files.ts'
import { GrantedFolders } from './granted-folders.ts'
import { OrphanGuard } from './orphan-guard.ts'
import { servicesStateOf } from './service-directories.ts'
import { ControlGroups } from './control-groups.ts'
import type { ForeignPaths } from './sandbox-view.ts'
import type { SpawnNeeds } from './spawn-process.ts'
import { systemTools } from './system-tools.ts'

/** Ensures that no service process outlives the node, and kills any processes left over from the node's previous run. */
export class ProcessTable {
  readonly grants: GrantedFolders
  readonly #nodePaths: NodePaths
  readonly #clock: Clock
  readonly #guard = new OrphanGuard()
  readonly #reaper: OrphanReaper
  readonly #stateDirectory: string
  #ready: Promise<SpawnNeeds> | undefined

  constructor(
    { clock, files, log }: { clock: Clock; files: Files; log: Logger },
    stateDirectory: string,
    { own, nearby }: NodePaths = { own: [], nearby: [] },
  ) {
    this.grants = new GrantedFolders(log, stateDirectory)
    this.#nodePaths = { own: [stateDirectory, ...memoryDirectories(), ...own], nearby }
    this.#clock = clock
    this.#stateDirectory = stateDirectory
    this.#reaper = new OrphanReaper({ files, log }, servicesStateOf(stateDirectory))
  }

  readonly foreignPaths = (): ForeignPaths => ({ ...this.#nodePaths, ...this.grants.paths })

  /** Resolves when processes can be started. */
  needs(): Promise<SpawnNeeds> {
    this.#ready ??= this.#prepare()
    return this.#ready
  }

  /** Kills any daemons that have left the instance's process group. */
  killEscaped(instance: string): Promise<void> {
    return this.#reaper.killEscaped(instance)
  }

  stop(): Promise<void> {
    return this.#guard.stop()
  }

  async #prepare(): Promise<SpawnNeeds> {
    const [tools, groups] = await Promise.all([
      systemTools(),
      ControlGroups.open(process.getuid?.()),
      this.#reaper.killAll(),
    ])
    // Remove leftover files only after killing the orphaned processes, which may have been using them.
    await ExecFiles.sweep(realpathSync(this.#stateDirectory))
    const { foreignPaths } = this
    return { clock: this.#clock, tools, groups, foreignPaths, guard: this.#guard, reaper: this.#reaper }
  }
}
