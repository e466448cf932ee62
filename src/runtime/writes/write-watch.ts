import { mkdir, rm } from 'node:fs/promises'
import { join, relative } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { Listeners } from '../../base/async/listeners.ts'
import { NODE_NOTE } from '../../base/services/node-note.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { toHex } from '../../base/binary/bytes.ts'
import type { Component } from '../../base/component.ts'
import { messageOf, RpcError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import { type Clock, MINUTE_MS, type Timer, untilAborted } from '../../base/time.ts'
import type { ContainerEngine } from '../containers/container-engine.ts'
import { LISTED_FILES_MAX } from '../contract/listed-files.ts'
import { type DataFindings, freeSpaceAdvice, type WrittenData } from '../contract/written-data.ts'
import type { ServiceLog } from '../processes/output/service-log.ts'
import type { ProgramLayout } from '../processes/program-layout.ts'
import { watchedRunFileOf, watchedRunsOf } from '../processes/service-directories.ts'
import type { ServiceSpec } from '../service-spec.ts'
import { survivorsOf } from '../shim/run-record.ts'
import type { ShimClient } from '../shim/shim-client.ts'
import { layersOfProcess } from './container-layers.ts'
import { memoryDatabaseInOutput, memoryDatabaseInVariables } from './memory-database.ts'
import { type Examination, NO_FINDINGS, RunSources, type WatchedRun } from './run-sources.ts'
import { findingsOf, runTool } from './run-tool.ts'
import type { Shortage } from './set-aside-budget.ts'
import { namesIn, readJson, SetAsideStore, type SetDirectories, type StoredSet, writeJson } from './set-aside-store.ts'

/** Leaves a busy node time to report new data within two minutes. */
export const SCAN_INTERVAL_MS = 75_000
const SCAN_ENTRIES_MAX = 10_000
export const COPY_LIMITS = { entriesMax: 250_000, durationMsMax: 8 * MINUTE_MS }
const TOOL_MS_MAX = 15 * MINUTE_MS
/** Scans through an engine's list of changes pause for this multiple of their duration. */
const SLOW_SCAN_PAUSE_FACTOR = 50
/** A container this young may have layers that are not known yet. */
const STARTING_MS = 20_000
/** After this many failures to set files aside, the node stops trying, and leaves them where they are. */
const ATTEMPTS_MAX = 10
/** How long a stopping node continues to set files aside. Its next process does the rest. */
const STOP_MS_MAX = 5_000
/** An app names its database while it starts. */
const START_LINES_MAX = 500
/** A build can be repeated, so more of its files are set aside only for `p2p data keep`. */
const SHIPPED_BYTES_MAX = 16 * 1_024 ** 2
/** Long enough for `p2p data keep` to stop the service and copy its files. */
const HOLD_MS = 30 * MINUTE_MS

export interface WriteWatchNeeds {
  clock: Clock
  random: Random
  log: Logger
  engine: ContainerEngine | undefined
  shim?: ShimClient | undefined
}

/** Where a run writes: a container, or the layers of a program and its folder within them. */
type Source = Pick<WatchedRun, 'container' | 'layers'> & { base?: string }

export interface RunWatch {
  /** Call it with a container's first process. */
  started(pid: number): Promise<void>
  /**
   * Call it once nothing writes any more. The files are set aside in the background, and then the container is removed.
   * @param cleanUp runs after that
   */
  ended(cleanUp?: () => Promise<void>): Promise<void>
}

interface Ending {
  endedMs: number
  failures: number
  cleanUp: (() => Promise<void>) | undefined
  work?: Promise<void> | undefined
}

/** Notices the data that instances write outside their volumes, and sets it aside when they end. See ADR 76. */
export class WriteWatch implements Component {
  readonly name = 'write-watch'
  readonly store: SetAsideStore
  readonly stateDirectory: string
  readonly #needs: WriteWatchNeeds
  readonly #sources: RunSources
  /** The run that has waited longest for a slow scan comes first. */
  readonly #running = new Set<WatchedRun>()
  readonly #ending = new Map<WatchedRun, Ending>()
  readonly #scans = new SerialQueue()
  /** The runs for the next scan. A scan may start a container, so those that wait together share one. */
  readonly #unscanned = new Set<WatchedRun>()
  readonly #copying = new SerialQueue()
  /** Each run has its own queue, because it waits for its record before it starts. */
  readonly #records = new Map<WatchedRun, SerialQueue>()
  readonly #listeners = new Listeners()
  readonly #stopping = new AbortController()
  /** By key, until when the files of a run are needed. */
  readonly #holds = new Map<string, number>()
  #shortages: ReadonlyMap<string, Shortage> = new Map()
  #timer: Timer | undefined
  #isChecking = false
  #slowScanDueMs = 0

  constructor(needs: WriteWatchNeeds, stateDirectory: string) {
    this.#needs = needs
    this.stateDirectory = stateDirectory
    this.store = new SetAsideStore(stateDirectory)
    this.#sources = new RunSources(needs, stateDirectory)
  }

  /** Must precede the services, because a program's start clears what its previous run has written. */
  async start(): Promise<void> {
    await this.store.load()
    await this.#updateShortages()

    const directory = watchedRunsOf(this.stateDirectory)
    for (const name of (await namesIn(directory)).filter((each) => each.endsWith('.json'))) {
      const run = (await readJson(join(directory, name))) as WatchedRun | undefined
      if (!run) continue

      this.#running.add(run)
      if (!this.#willBeAdopted(run)) await this.#end(run)
    }
    this.#timer = this.#needs.clock.every(SCAN_INTERVAL_MS, () => void this.#check(), { coalesce: true })
  }

  async stop(): Promise<void> {
    this.#timer?.cancel()
    await untilAborted(this.#copying.settled, AbortSignal.timeout(STOP_MS_MAX)).catch(() => {})
    this.#stopping.abort(new Error('The node is stopping'))
    await Promise.all(this.#records.values().map(({ settled }) => settled))
  }

  onChange(listener: () => void): () => void {
    return this.#listeners.add(listener)
  }

  /** Lists the data of running instances, and then what was set aside, newest first. */
  list(): WrittenData[] {
    const runs = [...this.#running, ...this.#ending.keys()].map(({ data }) => data)
    const notable = runs.filter(({ items, memoryDatabase }) => items.length > 0 || memoryDatabase !== undefined)
    const unreported = new Map(this.#shortages)
    const sets = this.store.list().flatMap((set): WrittenData[] => {
      const shortage = unreported.get(set.service)?.reason
      if (unreported.delete(set.service)) return [{ ...set, shortage }]
      return set.items.length + set.omissions.length > 0 ? [set] : []
    })
    return [...notable.filter(({ key }) => !this.store.get(key)), ...sets]
  }

  /**
   * Refuses a step that would leave more files while the node has no space for them. Deleting older ones could lose files that exist nowhere else.
   * @param step a `change` has not stopped anything yet. A `start` may be all that brings the service back, so it is refused last
   * @throws {RpcError} P2P_SERVICE_START_FAILED
   */
  async requireSpace(spec: ServiceSpec, step: 'change' | 'start'): Promise<void> {
    const { name: service } = spec
    if (!isWatched(spec) || !this.#shortages.has(service)) return

    await this.#updateShortages()
    const shortage = this.#shortages.get(service)
    const isJob = spec.manifest.restart?.policy === 'never'
    if (!shortage || (step === 'start' && !isJob && !shortage.blocksRestarts)) return

    // `p2p data keep` is moving the files into volumes, which ends the cause.
    const heldKeys = this.#heldKeys()
    if (this.store.list().some((set) => set.service === service && heldKeys.has(set.key))) return

    const message = `no new instance of ${service} starts on this node, because ${shortage.reason}. ${freeSpaceAdvice(service)}`
    throw new RpcError('P2P_SERVICE_START_FAILED', message, { service })
  }

  /** Begins to watch a run, or continues after an earlier node process. Never rejects. */
  async watch(
    { id, spec, isRelease }: { id: string; spec: ServiceSpec; isRelease?: true },
    source: Source,
    output?: Pick<ServiceLog, 'onLine'>,
  ): Promise<RunWatch> {
    const { clock, random } = this.#needs
    const { container, layers, base } = source
    const { name: service, generation = 0 } = spec
    const siblings = [...this.#running].filter(({ data }) => data.service === service)

    const data = { ...NO_FINDINGS, service, generation, base, key: toHex(random.bytes(4)), startedMs: clock.wallMs() }
    const adopted = siblings.find((each) => each.instance === id && each.container === container)
    const run: WatchedRun = adopted ?? { data, instance: id, container, layers }
    if (isRelease) run.data.isRelease = true
    if (container !== undefined) run.mounted ??= await this.#needs.engine?.writableMounts.list(container, spec)
    this.#running.add(run)
    if (output) this.#watchForMemoryDatabase(run, spec, output)
    await this.#save(run)

    // The rollout that replaces the other instances may end before they do, and has to say what they have written.
    const isFirstOfRollout = siblings.length > 0 && siblings.every((each) => each.data.generation !== generation)
    if (isFirstOfRollout) void this.scan(siblings)

    return {
      started: async (pid) => {
        run.layers ??= await layersOfProcess(pid)
        await this.#save(run)
      },
      ended: (cleanUp) => this.#end(run, cleanUp),
    }
  }

  /** Updates what is known of running instances. Never rejects. */
  scan(requested: Iterable<WatchedRun> = this.#running): Promise<void> {
    for (const run of requested) this.#unscanned.add(run)

    return this.#scans.runMerged(async () => {
      const { clock } = this.#needs
      const runs = [...this.#unscanned]
      this.#unscanned.clear()

      const examination = { entriesMax: SCAN_ENTRIES_MAX }
      const found = await this.#sources.examineLayers(runs, examination, this.#signal())

      this.#slowScanDueMs = Math.max(this.#slowScanDueMs, clock.nowMs() - SCAN_INTERVAL_MS)
      for (const run of runs.filter((each) => this.#running.has(each))) {
        const findings = found.get(run) ?? (await this.#scanSlowly(run))
        if (findings) this.#note(run, findings)
      }
      this.#listeners.emit()
    })
  }

  /** Like {@link scan}, for the instances of some services. */
  async scanServices(services: readonly string[]): Promise<void> {
    const runs = [...this.#running].filter(({ data }) => services.includes(data.service))
    if (runs.length > 0) await this.scan(runs)
  }

  /** Examines a service's running instances as thoroughly as at their end. @throws if one cannot be examined */
  async inspect(service: string): Promise<WrittenData[]> {
    await this.settle(service)

    const runs = [...this.#running].filter(({ data }) => data.service === service)
    await this.#scans.run(async () => {
      const found = await this.#sources.examineLayers(runs, COPY_LIMITS, this.#signal())
      for (const run of runs)
        Object.assign(run.data, found.get(run) ?? (await this.#sources.examineAlone(run, COPY_LIMITS, this.#signal())))
    })
    this.#listeners.emit()

    // An instance that has no data yet may get some before it stops.
    const sets = this.list().filter((data) => data.service === service)
    for (const { key } of [...sets, ...runs.map(({ data }) => data)])
      this.#holds.set(key, this.#needs.clock.nowMs() + HOLD_MS)
    return sets
  }

  /** Returns how much `p2p data keep` can set aside, and how much can be copied to volumes. */
  async room(): Promise<{ availableBytes: number; freeBytes: number }> {
    return {
      availableBytes: await this.store.heldBytesMax(),
      freeBytes: await this.store.usableBytes(),
    }
  }

  /** Lists the files of a running instance or of a set, as pages of `ListedFile`s. @throws if they cannot be read */
  async listFiles(service: string, key: string): Promise<string[]> {
    await this.settle(service)

    const examination = { entriesMax: COPY_LIMITS.entriesMax, lists: true }
    const set = this.store.get(key)
    if (set?.service === service) {
      const upper = this.store.filesOf(set)
      const items = [{ kind: 'files', path: '', folder: '', files: [] }]
      const [result] = await runTool([{ ...examination, upper, lowers: [], base: set.base, items }], this.#signal())
      return findingsOf(result).pages ?? []
    }

    const runs = [...this.#running].filter(({ data }) => data.service === service && data.key === key)
    const [found] = (await this.#sources.examineLayers(runs, examination, this.#signal())).values()
    if (found?.pages) return found.pages
    throw new Error(`The node cannot list them, or there are more than ${LISTED_FILES_MAX}`)
  }

  /** Records that volumes have all the files of a set. */
  async markCopied(service: string, key: string): Promise<void> {
    const set = this.store.get(key)
    if (set?.service !== service) return

    await this.store.markCopied(set)
    this.#listeners.emit()
  }

  /** Makes one attempt to set aside the files of the runs that have ended, or waits for it. Never rejects. */
  async settle(service?: string): Promise<void> {
    const due = [...this.#ending]
      .filter(([{ data }]) => service === undefined || data.service === service)
      .filter(([{ data, isRetained }]) => !isRetained || !this.store.get(data.key))
    await Promise.all(due.map(([run, ending]) => this.#attempt(run, ending)))
  }

  /** Call it after a user has deleted data of the service. */
  forgetDeleted(service: string): void {
    this.store.forgetDeleted(service)
    void this.settle(service).then(() => this.#updateShortages())
    this.#listeners.emit()
  }

  #willBeAdopted({ instance, container }: WatchedRun): boolean {
    return survivorsOf(this.#needs.shim).some(({ record }) =>
      container === undefined ? record.instance === instance && !record.exit : record.container?.name === container,
    )
  }

  async #check(): Promise<void> {
    void this.settle()
    if (this.#isChecking) return

    this.#isChecking = true
    if (this.#running.size > 0) await this.scan()
    await this.#prune()
    this.#isChecking = false
  }

  #note(run: WatchedRun, findings: DataFindings): void {
    const hasOtherItems = !isDeepStrictEqual(run.data.items, findings.items)
    // Omissions matter only once the files are set aside, when the search goes much further.
    Object.assign(run.data, findings, { omissions: [] })

    // If someone removes the container while the node is down, the record still names what was lost.
    if (hasOtherItems) void this.#save(run)
  }

  async #scanSlowly(run: WatchedRun): Promise<DataFindings | undefined> {
    const { clock } = this.#needs
    const beganMs = clock.nowMs()
    const isStarting = clock.wallMs() - run.data.startedMs < STARTING_MS
    if (isStarting || beganMs < this.#slowScanDueMs) return undefined

    if (this.#running.delete(run)) this.#running.add(run)
    try {
      return await this.#sources.examineAlone(run, { entriesMax: SCAN_ENTRIES_MAX }, this.#signal())
    } catch (error) {
      if (this.#running.has(run)) this.#warn(run.data, 'Failed to look for data outside volumes', error)
      return undefined
    } finally {
      this.#slowScanDueMs += (clock.nowMs() - beganMs) * SLOW_SCAN_PAUSE_FACTOR
    }
  }

  #watchForMemoryDatabase(run: WatchedRun, spec: ServiceSpec, output: Pick<ServiceLog, 'onLine'>): void {
    run.data.memoryDatabase ??= memoryDatabaseInVariables(spec)

    let lines = 0
    const unsubscribe = output.onLine((line) => {
      const sign = memoryDatabaseInOutput(line)
      if (sign !== undefined || ++lines >= START_LINES_MAX) unsubscribe()
      if (sign === undefined) return

      run.data.memoryDatabase ??= sign
      void this.#save(run)
      this.#listeners.emit()
    })
  }

  async #end(run: WatchedRun, cleanUp?: () => Promise<void>): Promise<void> {
    if (!this.#running.delete(run)) return
    run.data.memoryDatabase = undefined
    await this.#sources.park(run).catch((error: unknown) => this.#warn(run.data, 'Failed to set files aside', error))

    const ending: Ending = { endedMs: this.#needs.clock.wallMs(), failures: 0, cleanUp }
    this.#ending.set(run, ending)
    void this.#attempt(run, ending)
  }

  #attempt(run: WatchedRun, ending: Ending): Promise<void> {
    ending.work ??= this.#copying
      .run(() => this.#finish(run, ending))
      .catch((error: unknown) => this.#warn(run.data, 'Failed to set files aside; will retry', error))
      .finally(() => {
        ending.work = undefined
        this.#listeners.emit()
      })
    return ending.work
  }

  async #finish(run: WatchedRun, ending: Ending): Promise<void> {
    this.#stopping.signal.throwIfAborted()
    const data = { ...run.data, endedMs: ending.endedMs }

    // An earlier node process may have got that far.
    const isDone = run.isRetained ?? this.store.get(data.key) !== undefined
    if (!isDone) await this.#setAside(run, data, ending)

    if (this.store.get(data.key)?.original !== undefined) return this.#retain(run)

    await this.#sources.remove(run)
    await ending.cleanUp?.()
    await this.#records.get(run)?.settled
    this.#records.delete(run)
    await rm(this.#recordOf(run), { force: true })
    this.#ending.delete(run)

    this.#announce(this.store.get(data.key))
    await this.#prune()
  }

  /** Leaves a run's files where they are. Its record keeps the engine from removing its container. */
  async #retain(run: WatchedRun): Promise<void> {
    if (run.isRetained) return

    await this.#records.get(run)?.settled
    await writeJson(this.#recordOf(run), { ...run, isRetained: true })
    run.isRetained = true

    this.#announce(this.store.get(run.data.key))
    await this.#prune()
  }

  async #setAside(run: WatchedRun, data: StoredSet, ending: Ending): Promise<void> {
    const known = data.items.map(({ path }) => path).join(', ')
    const addNotice = async (omission: string, original?: string): Promise<void> => {
      await this.store.add(data, async () => ({ ...NO_FINDINGS, omissions: [omission.slice(0, 1_000)], original }))
    }
    if (!(await this.#sources.exists(run))) return known === '' ? undefined : addNotice(`${known} (already removed)`)

    const heldKeys = this.#heldKeys()
    const bytesMax = await this.store.availableBytes(heldKeys, data)
    const shippedBytesMax = heldKeys.has(data.key) ? bytesMax / 2 : SHIPPED_BYTES_MAX
    const into = ({ files, shipped, others }: SetDirectories): Examination => ({
      ...COPY_LIMITS,
      copy: {
        ...COPY_LIMITS,
        directory: files,
        bytesMax,
        shipped: { directory: shipped, bytesMax: shippedBytesMax },
        others: { directory: others },
      },
    })
    const fromLayers = async (directories: SetDirectories): Promise<DataFindings> => {
      const found = await this.#sources.examineLayers([run], into(directories), this.#signal())
      return found.get(run) ?? Promise.reject(new Error('The layers cannot be read'))
    }
    const alone = (directories: SetDirectories): Promise<DataFindings> =>
      this.#sources.examineAlone(run, into(directories), this.#signal())

    const original = this.#sources.placeOf(run)
    const add = (copy: typeof alone): Promise<unknown> =>
      this.store.add(data, async (directories) => {
        const findings = await copy(directories)
        return findings.omissions.length > 0 ? { ...findings, original } : findings
      })

    try {
      await add(fromLayers).catch(() => add(alone))
    } catch (error) {
      if (this.#stopping.signal.aborted || ++ending.failures < ATTEMPTS_MAX) throw error
      await addNotice(`${known || 'whatever it wrote'} (${messageOf(error)})`, original)
    }
  }

  #announce(set: StoredSet | undefined): void {
    if (!set) return
    const { service, items, omissions, others, original } = set
    const log = this.#logOf(set)

    const paths = items.map(({ path }) => path).join(', ')
    if (paths !== '') log.warning(`Set aside: ${paths}. See: p2p data ${service}`)
    if (others)
      log.info(`Set aside other files that it wrote: ${others.paths.join(', ')}. See: p2p data ${service}`, NODE_NOTE)
    if (omissions.length > 0) log.warning(`Could not set aside: ${omissions.join(', ')}`, NODE_NOTE)
    if (original !== undefined) log.warning(`All of its files stay in ${original}. See: p2p data ${service}`, NODE_NOTE)
  }

  async #prune(): Promise<void> {
    const { clock, log } = this.#needs
    try {
      for (const set of await this.store.prune(clock.wallMs(), this.#heldKeys())) {
        this.#logOf(set).debug('Deleted files that were set aside and are no longer needed', { key: set.key })
        this.#listeners.emit()
      }
    } catch (error) {
      log.warning('Failed to delete files that were set aside', { reason: messageOf(error) })
    }
    await this.#updateShortages()
  }

  async #updateShortages(): Promise<void> {
    const before = this.#shortages
    this.#shortages = await this.store.shortages().catch(() => before)
    if (!isDeepStrictEqual(before, this.#shortages)) this.#listeners.emit()
  }

  #heldKeys(): Set<string> {
    const nowMs = this.#needs.clock.nowMs()
    for (const [key, untilMs] of this.#holds) if (untilMs <= nowMs) this.#holds.delete(key)
    return new Set(this.#holds.keys())
  }

  /** A full disk must not keep the instance from starting. */
  async #save(run: WatchedRun): Promise<void> {
    const write = async (): Promise<void> => {
      await mkdir(watchedRunsOf(this.stateDirectory), { recursive: true, mode: 0o700 })
      if (this.#running.has(run)) await writeJson(this.#recordOf(run), run)
    }
    if (!this.#running.has(run)) return

    const queue = this.#records.get(run) ?? new SerialQueue()
    this.#records.set(run, queue)
    await queue.run(write).catch((error: unknown) => {
      this.#warn(run.data, 'Files outside volumes will not be set aside if the node crashes', error)
    })
  }

  #recordOf({ container, data }: WatchedRun): string {
    return watchedRunFileOf(this.stateDirectory, container ?? data.key)
  }

  #signal(): AbortSignal {
    return AbortSignal.any([this.#stopping.signal, AbortSignal.timeout(TOOL_MS_MAX)])
  }

  #warn(data: WrittenData, message: string, error: unknown): void {
    if (!this.#stopping.signal.aborted) this.#logOf(data).warning(message, { reason: messageOf(error), ...NODE_NOTE })
  }

  #logOf({ service }: WrittenData): Logger {
    return this.#needs.log.child(`Service.${service}`)
  }
}

/** Whether a service's files are reset at each start, and it has not declared them disposable. */
export function isWatched({ manifest, generation, root, isIsolated }: ServiceSpec): boolean {
  const isReset = manifest.container !== undefined || root !== undefined
  // The cluster itself tells these servers where to write.
  const isManaged = manifest.managedDatabase !== undefined || manifest.managedBucket !== undefined
  return isReset && !isManaged && generation !== undefined && !isIsolated && manifest.data !== 'ephemeral'
}

/** Returns where a program writes. It has no layers if its folder is read-only. */
export function programSource({ root, folder }: ServiceSpec, written: ProgramLayout['written']): Source {
  const layers = written && { upper: written.directory, lowers: [written.shownAt], temporary: written.temporary }
  return { layers, base: relative(root ?? folder, folder) }
}
