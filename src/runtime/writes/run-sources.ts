import { existsSync } from 'node:fs'
import { rename } from 'node:fs/promises'
import { join } from 'node:path'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { removeFolder } from '../../platform/os/index.ts'
import type { ContainerEngine } from '../containers/container-engine.ts'
import { ignoreStatuses } from '../containers/engine-client.ts'
import type { DataFindings } from '../contract/written-data.ts'
import { servicesStateOf, watchedRunsOf } from '../processes/service-directories.ts'
import { examineChanges } from './container-layers.ts'
import { findingsOf, runTool, runToolInEngine } from './run-tool.ts'
import type { StoredSet } from './set-aside-store.ts'
import type { Layers, MountedFile, ToolFindings, ToolRequest } from './tool/examine.ts'
import { TEMPORARY_ROOT } from './tool/recognise.ts'

/** A run whose files have yet to be set aside. It is stored, so that the next node process can finish that. */
export interface WatchedRun {
  data: StoredSet
  instance: string
  /** Absent for a program. */
  container?: string | undefined
  /** Absent without an overlay, or if a container exited before the node saw it. */
  layers?: Layers | undefined
  mounted?: readonly MountedFile[] | undefined
  /** Set if its set lacks some files. The run's own files are then removed only once a user has deleted that set. */
  isRetained?: true
}

export const NO_FINDINGS: DataFindings = { items: [], unlisted: 0, sizeBytes: 0, omissions: [] }

export type Examination = Pick<ToolRequest, 'entriesMax' | 'copy' | 'lists'>

/** Reaches the files of runs, wherever they are. */
export class RunSources {
  readonly #needs: { log: Logger; engine: ContainerEngine | undefined }
  readonly #stateDirectory: string

  constructor(needs: { log: Logger; engine: ContainerEngine | undefined }, stateDirectory: string) {
    this.#needs = needs
    this.#stateDirectory = stateDirectory
  }

  /** Reads the layers of all programs in one process, and those of all containers in another. Omits what fails. */
  async examineLayers(
    runs: readonly WatchedRun[],
    examination: Examination,
    signal: AbortSignal,
  ): Promise<Map<WatchedRun, ToolFindings>> {
    const found = new Map<WatchedRun, ToolFindings>()
    const layered = runs.filter(({ layers }) => layers)

    for (const [isProgram, group] of Map.groupBy(layered, ({ container }) => container === undefined)) {
      const requests = group.map((run) => this.#requestFor(run, examination))
      const running = isProgram ? runTool(requests, signal) : runToolInEngine(this.#engine, requests, signal)
      const results = await running.catch((error: unknown) => [{ failure: messageOf(error) }])

      for (const [index, result] of results.entries()) {
        if ('failure' in result) this.#needs.log.debug('Failed to read the layers of an instance', result)
        else found.set(group[index] as WatchedRun, result)
      }
    }
    return found
  }

  /** Examines one run without a helper container. */
  async examineAlone(run: WatchedRun, examination: Examination, signal: AbortSignal): Promise<DataFindings> {
    const { container, data } = run
    if (container === undefined) {
      if (!run.layers) return NO_FINDINGS

      const [result] = await runTool([this.#requestFor(run, examination)], signal)
      return findingsOf(result)
    }

    const temporary = join(watchedRunsOf(this.#stateDirectory), `${data.key}.${examination.copy ? 'files' : 'heads'}`)
    const request = { ...examination, mounted: existingMountsOf(run) }
    return examineChanges({ client: this.#engine.client, container, signal }, temporary, request)
  }

  /** Takes an ended program's files out of the directory that its next start clears. */
  async park(run: WatchedRun): Promise<void> {
    const { container, layers } = run
    if (container !== undefined || !layers || existsSync(this.#parkedPathOf(run))) return
    if (!existsSync(layers.upper)) return

    if (layers.temporary !== undefined && existsSync(layers.temporary)) {
      const place = join(layers.upper, TEMPORARY_ROOT)
      await removeFolder(place)
      await rename(layers.temporary, place)
    }
    await rename(layers.upper, this.#parkedPathOf(run))
  }

  /** Whether the files of an ended run are still there. @throws {EngineError} if that is unknown */
  async exists(run: WatchedRun): Promise<boolean> {
    if (run.container === undefined) return existsSync(this.#parkedPathOf(run))

    // This stops the containers that an earlier node process has left.
    await this.#engine.ready()
    const request = this.#engine.client.call<object>('GET', `/containers/${run.container}/json`)
    return (await request.catch(ignoreStatuses(404))) !== undefined
  }

  /** Tells users where the files of an ended run are. */
  placeOf(run: WatchedRun): string {
    return run.container === undefined ? this.#parkedPathOf(run) : `the stopped container ${run.container}`
  }

  remove(run: WatchedRun): Promise<void> {
    return run.container === undefined ? removeFolder(this.#parkedPathOf(run)) : this.#engine.remove(run.container)
  }

  #requestFor(run: WatchedRun, { entriesMax, copy, lists }: Examination): ToolRequest {
    const request = { ...(run.layers as Layers), base: run.data.base, entriesMax, copy, lists }
    if (run.container !== undefined) return { ...request, mounted: existingMountsOf(run) }
    if (!copy) return request
    return { ...request, upper: this.#parkedPathOf(run), temporary: undefined, copy: { ...copy, mayLink: true } }
  }

  #parkedPathOf({ data }: WatchedRun): string {
    return join(servicesStateOf(this.#stateDirectory), data.service, `written-${data.key}`)
  }

  get #engine(): ContainerEngine {
    if (this.#needs.engine) return this.#needs.engine
    throw new Error('This node has no container engine. Set container_engine in its configuration')
  }
}

/** A container may have ended before its files were copied. */
function existingMountsOf({ mounted = [] }: WatchedRun): MountedFile[] {
  return mounted.filter(({ copy }) => existsSync(copy))
}
