import { realpathSync } from 'node:fs'
import type { Files } from '../../base/files.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { NodePaths } from '../../base/system/node-paths.ts'
import type { Clock } from '../../base/time.ts'
import { filesOf, survivorsOf } from '../shim/run-record.ts'
import type { ShimClient } from '../shim/shim-client.ts'
import { OrphanReaper } from './orphan-reaper.ts'
import { ExecFiles, memoryDirectories } from './exec-files.ts'
import { GrantedFolders } from './granted-folders.ts'
import type { MemoryWatch } from './memory-watch.ts'
import { OrphanGuard } from './orphan-guard.ts'
import { servicesStateOf } from './service-directories.ts'
import { ControlGroups } from './control-groups.ts'
import type { ForeignPaths } from './sandbox-view.ts'
import type { SpawnNeeds } from './spawn-process.ts'
import { systemTools } from './system-tools.ts'

/** Ensures that only the shim's processes outlive the node process, and kills any others that are left over from the previous one. */
export class ProcessTable {
  readonly grants: GrantedFolders
  readonly #nodePaths: NodePaths
  readonly #clock: Clock
  readonly #memory: MemoryWatch
  readonly #guard = new OrphanGuard()
  readonly #reaper: OrphanReaper
  readonly #stateDirectory: string
  readonly #kept: { instances: string[]; files: string[] }
  #ready: Promise<SpawnNeeds> | undefined

  constructor(
    {
      clock,
      files,
      log,
      memory,
      shim,
    }: { clock: Clock; files: Files; log: Logger; memory: MemoryWatch; shim?: ShimClient | undefined },
    stateDirectory: string,
    { own, nearby }: NodePaths = { own: [], nearby: [] },
  ) {
    const survivors = survivorsOf(shim)
    const running = survivors.filter(({ pid }) => pid !== undefined)
    this.#kept = { instances: running.map(({ record }) => record.instance), files: filesOf(survivors) }
    this.grants = new GrantedFolders(log, stateDirectory)
    this.#nodePaths = { own: [stateDirectory, ...memoryDirectories(), ...own], nearby }
    this.#clock = clock
    this.#memory = memory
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
      this.#reaper.killAll(this.#kept.instances),
    ])
    // Remove leftover files only after killing the orphaned processes, which may have been using them.
    await ExecFiles.sweep(realpathSync(this.#stateDirectory), this.#kept.files)
    const { foreignPaths } = this
    return {
      clock: this.#clock,
      tools,
      groups,
      foreignPaths,
      guard: this.#guard,
      reaper: this.#reaper,
      memory: this.#memory,
    }
  }
}
