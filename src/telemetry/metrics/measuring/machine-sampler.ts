import type { Component } from '../../../base/component.ts'
import { messageOf } from '../../../base/errors.ts'
import type { Logger } from '../../../base/logging/log.ts'
import { roundTo } from '../../../base/text/rounded.ts'
import type { Clock, Timer } from '../../../base/time.ts'
import type { HistoryPoint, HistoryRange, MachineMetrics } from '../../contract/machine-metrics.ts'
import { MACHINE, valuesOf } from '../machine-values.ts'
import { MetricHistory, OWN_SAMPLES } from '../metric-history.ts'

/** Sources of machine metrics. The synchronous methods take well under a millisecond. */
export interface MachineSource {
  readonly cpuCount: number
  /** Returns the usage of all CPUs since the previous call, from 0 to 100. */
  cpuPercent(): number
  memory(): { totalBytes: number; availableBytes: number }
  loadAverage(): readonly [number, number, number]
  processMemoryBytes(): number
  disk(path: string): Promise<{ totalBytes: number; freeBytes: number }>
}

/** The machine's I/O counters and process count. Each is undefined if the system does not provide it. */
export interface IoSource {
  network(): Promise<{ receivedBytes: number; sentBytes: number } | undefined>
  disk(): Promise<{ readBytes: number; writtenBytes: number } | undefined>
  processCount(): Promise<number | undefined>
}

export interface MachineSamplerNeeds {
  clock: Clock
  log: Logger
  machine: MachineSource
  io: IoSource
  /** Starts measuring event loop lag. */
  openLoopLag: () => { takeMaxMs(): number; stop(): void }
}

export interface MachineSamplerOptions {
  /** Disk space is reported for the file system that holds this path. */
  statePath: string
}

const SAMPLE_EVERY_MS = 1_000
/** Disk space and disk counters change slowly, so they are read only once per this many samples. */
const SLOW_EVERY_SAMPLES = 10

/** The last reading of a pair of counters, and their rates per second. */
interface Flow {
  first: number
  second: number
  firstPerS: number
  secondPerS: number
  readMs: number
}

/**
 * Measures the machine on which this node runs. It takes one sample per second from values that are quick to read. Slower sources (disk space
 * and I/O counters) are read in the background, one at a time. Each sample uses the last known values from those sources.
 */
export class MachineSampler implements Component {
  readonly name = 'machine-sampler'
  readonly #needs: MachineSamplerNeeds
  readonly #statePath: string
  readonly #log: Logger
  readonly #history = new MetricHistory(MACHINE, OWN_SAMPLES)
  readonly #failed = new Set<string>()
  #lag: { takeMaxMs(): number; stop(): void } | undefined
  #timer: Timer | undefined
  #latest: MachineMetrics | undefined
  #ticks = 0
  #disk = { percent: 0, free: 0, used: 0, total: 0 }
  #network: Flow | undefined
  #diskIo: Flow | undefined
  #processCount: number | undefined
  #reading: Promise<void> | undefined

  constructor(needs: MachineSamplerNeeds, { statePath }: MachineSamplerOptions) {
    this.#needs = needs
    this.#statePath = statePath
    this.#log = needs.log.child('Metrics')
  }

  async start(_signal: AbortSignal): Promise<void> {
    this.#lag = this.#needs.openLoopLag()
    await this.#readCounters(true)
    this.#sample()
    this.#timer = this.#needs.clock.every(SAMPLE_EVERY_MS, () => this.#tick(), { coalesce: true })
  }

  async stop(): Promise<void> {
    this.#timer?.cancel()
    this.#lag?.stop()
    await this.#reading
  }

  /** Returns the latest sample, or undefined before the first one. */
  latest(): MachineMetrics | undefined {
    return this.#latest
  }

  history(range: HistoryRange, points: number): HistoryPoint[] {
    return this.#history.points(range, this.#needs.clock.wallMs(), points)
  }

  /** Returns the samples of the last two minutes, one per second. */
  samples(points: number): HistoryPoint[] {
    return this.#history.recent(0, points)
  }

  #tick(): void {
    this.#sample()
    this.#ticks++
    // Skip this reading if the previous one is still in progress.
    this.#reading ??= this.#readCounters(this.#ticks % SLOW_EVERY_SAMPLES === 0).finally(() => {
      this.#reading = undefined
    })
  }

  #sample(): void {
    const { machine, clock } = this.#needs
    const { totalBytes, availableBytes } = machine.memory()
    const wallMs = clock.wallMs()
    const used = Math.max(0, totalBytes - availableBytes)
    this.#latest = {
      cpu_percent: roundTo(machine.cpuPercent()),
      cpu_count: machine.cpuCount,
      memory: { percent: percent(used, totalBytes), available: availableBytes, used, total: totalBytes },
      memory_usage_mb: roundTo(machine.processMemoryBytes() / 1_048_576),
      disk: this.#disk,
      disk_io: this.#diskIo
        ? {
            read_bytes: this.#diskIo.first,
            write_bytes: this.#diskIo.second,
            read_bytes_s: this.#diskIo.firstPerS,
            write_bytes_s: this.#diskIo.secondPerS,
          }
        : null,
      network_io: this.#network
        ? {
            bytes_recv: this.#network.first,
            bytes_sent: this.#network.second,
            rx_bytes_s: this.#network.firstPerS,
            tx_bytes_s: this.#network.secondPerS,
          }
        : null,
      load_average: machine.loadAverage().map(roundTo),
      process_count: this.#processCount ?? null,
      loop_lag_ms: roundTo(this.#lag?.takeMaxMs() ?? 0),
      timestamp: new Date(wallMs).toISOString(),
    }
    this.#history.add(wallMs, valuesOf(this.#latest))
  }

  /** Never rejects. */
  async #readCounters(isSlowToo: boolean): Promise<void> {
    const { io, machine } = this.#needs
    const network = await this.#tryRead('network counters', () => io.network())
    if (network) this.#network = this.#flow(this.#network, network.receivedBytes, network.sentBytes)
    if (!isSlowToo) return
    const disk = await this.#tryRead('disk space', () => machine.disk(this.#statePath))
    if (disk) {
      // Some file systems report more free space than their total size.
      const used = Math.max(0, disk.totalBytes - disk.freeBytes)
      this.#disk = { percent: percent(used, disk.totalBytes), free: disk.freeBytes, used, total: disk.totalBytes }
    }
    const moved = await this.#tryRead('disk counters', () => io.disk())
    if (moved) this.#diskIo = this.#flow(this.#diskIo, moved.readBytes, moved.writtenBytes)
    this.#processCount = await this.#tryRead('processes', () => io.processCount())
  }

  /** Reads a source. A failure is logged only once, and not again until the source has recovered. */
  async #tryRead<T>(what: string, ask: () => Promise<T>): Promise<T | undefined> {
    try {
      const result = await ask()
      this.#failed.delete(what)
      return result
    } catch (error) {
      if (!this.#failed.has(what))
        this.#log.warning(`Failed to read this machine's ${what}`, { error: messageOf(error) })
      this.#failed.add(what)
      return undefined
    }
  }

  #flow(before: Flow | undefined, firstRead: number, secondRead: number): Flow {
    // Replace NaN with 0, because a coordinator rejects the entire report if any value is NaN.
    const first = firstRead || 0
    const second = secondRead || 0
    const readMs = this.#needs.clock.nowMs()
    const seconds = before ? (readMs - before.readMs) / 1_000 : 0
    // A counter that decreased has been reset.
    const perS = (now: number, earlier: number): number =>
      seconds > 0 ? roundTo(Math.max(0, now - earlier) / seconds) : 0
    return {
      first,
      second,
      firstPerS: before ? perS(first, before.first) : 0,
      secondPerS: before ? perS(second, before.second) : 0,
      readMs,
    }
  }
}

function percent(part: number, total: number): number {
  return !(total > 0) ? 0 : Math.min(100, Math.max(0, roundTo((100 * part) / total)))
}
