import { freemem, totalmem } from 'node:os'
import { setImmediate as nextTurn } from 'node:timers/promises'
import type { Logger } from '../../base/logging/log.ts'
import { type Clock, MINUTE_MS, type Timer } from '../../base/time.ts'
import { OOM_SCORE_MAX, oomScoreOf, setOomScore, workloadOomScore } from '../../platform/os/index.ts'
import type { ServiceExitFields } from '../supervision/service-exit-report.ts'
import { MEMORY_SHORTAGE, type ProcessExit } from './exit-text.ts'
import { familyOf, memoryOf, residentOf, statOf } from './linux-processes.ts'
import { killCounterOf, MACHINE_KILL_COUNTER, readKills } from './oom-kills.ts'

/** The next check is due before an app that allocates this fast has used up the available memory. */
const BYTES_PER_MS = 1_000_000
const CHECK_MS = { min: 250, max: 5_000 }
/** Changes below this share of the memory are ignored. */
const SHARE_MIN = 0.01
/** A kill explains the loss of a process within this time. */
const SAME_KILL_MS = 2 * CHECK_MS.max

/** A process with its descendants. */
export interface Workload {
  instance: string
  pid: number
  /** Its cgroup, if the node has created one. The process may not have entered it yet. */
  controlGroup?: string | undefined
  /** Whether the kernel enforces `limits.memoryMb`. */
  isLimited: boolean
}

interface Watched extends Workload {
  counter: string
  pids: readonly number[]
  memoryBytes: number
  score: number
  /** When it last lost a process, and how much memory it had before that. */
  loss?: { atMs: number; memoryBytes: number }
  reportedMs?: number
}

interface Kills {
  count: number
  lastMs?: number
  isUnexplained?: boolean
  /** Whether the group may have reached its own memory limit. */
  mayBeAtLimit?: boolean
}

/**
 * Makes the kernel choose the service that uses the most memory when it must kill a process, and reports such kills. The kernel compares single
 * processes, so on its own it would spare an app with many small workers, and kill a modest app beside it.
 */
export class MemoryWatch {
  readonly #clock: Clock
  readonly #log: Logger
  readonly #totalBytes: () => number
  readonly #watched = new Set<Watched>()
  /** By the path of their counter. */
  readonly #kills = new Map<string, Kills>()
  #machineKills: number | undefined
  /** The machine's available memory when the workloads were last measured. */
  #measuredAtBytes = Number.NEGATIVE_INFINITY
  #timer: Timer | undefined
  #isChecking = false

  /** @param totalBytes the memory that the workloads share */
  constructor({ clock, log }: { clock: Clock; log: Logger }, totalBytes = usableBytes) {
    this.#totalBytes = totalBytes
    this.#clock = clock
    this.#log = log.child('Services')
  }

  /** @returns a function to call when the workload has exited, before its cgroup is removed. It adds whether the kernel killed it. */
  add(workload: Workload): (exit: ProcessExit) => ProcessExit {
    if (process.platform !== 'linux') return (exit) => exit
    const counter = killCounterOf(workload.controlGroup ?? workload.pid)
    const watched: Watched = { ...workload, counter, pids: [], memoryBytes: 0, score: workloadOomScore() }
    this.#watched.add(watched)
    if (!this.#kills.has(counter)) this.#kills.set(counter, { count: readKills(counter)?.count ?? 0 })
    this.#measuredAtBytes = Number.NEGATIVE_INFINITY
    this.#schedule()
    return (exit) => this.#remove(watched, exit)
  }

  #remove(watched: Watched, exit: ProcessExit): ProcessExit {
    const kills = this.#countKills(watched.counter)
    const isKilled = exit.signal === 'SIGKILL' && (exit.ranOutOfMemory === true || this.#isRecent(kills?.lastMs))
    const isShortage = isKilled && !(watched.isLimited && (kills?.mayBeAtLimit ?? true))
    if (isShortage) this.#report(watched)
    if (isKilled && kills) kills.isUnexplained = false
    this.#watched.delete(watched)
    if (!this.#watched.values().some(({ counter }) => counter === watched.counter)) this.#kills.delete(watched.counter)
    if (this.#watched.size === 0) {
      this.#timer?.cancel()
      this.#timer = undefined
    }
    return isShortage ? { ...exit, ranOutOfMemory: true, isMemoryShortage: true } : exit
  }

  #schedule(): void {
    if (this.#timer || this.#isChecking || this.#watched.size === 0) return
    const delayMs = Math.min(CHECK_MS.max, Math.max(CHECK_MS.min, process.availableMemory() / BYTES_PER_MS))
    this.#timer = this.#clock.after(Math.round(delayMs), () => {
      this.#timer = undefined
      this.#isChecking = true
      void this.#check().finally(() => {
        this.#isChecking = false
        this.#schedule()
      })
    })
  }

  /** Reads only two counters, unless something has changed. Never rejects. */
  async #check(): Promise<void> {
    const machineKills = readKills(MACHINE_KILL_COUNTER)?.count
    if (machineKills !== this.#machineKills) for (const counter of this.#kills.keys()) this.#countKills(counter)
    this.#machineKills = machineKills
    const unexplained = [...this.#kills].filter(([, kills]) => kills.isUnexplained && this.#isRecent(kills.lastMs))
    const totalBytes = this.#totalBytes()
    const availableBytes = freemem()
    if (unexplained.length === 0 && Math.abs(availableBytes - this.#measuredAtBytes) < SHARE_MIN * totalBytes) return
    this.#measuredAtBytes = availableBytes
    for (const watched of this.#watched) {
      await this.#measure(watched, totalBytes)
      await nextTurn()
    }
    for (const [counter, kills] of unexplained) this.#explain(counter, kills)
  }

  /** Raises a workload's score by the memory of its other processes, so that its largest process counts for all of them. */
  async #measure(watched: Watched, totalBytes: number): Promise<void> {
    const pids: number[] = []
    const sizes: number[] = []
    for (const pid of await familyOf(watched.pid)) {
      if ((await statOf(pid))?.isZombie !== false) continue
      pids.push(pid)
      sizes.push((await residentOf(pid))?.own ?? 0)
    }
    if (watched.pids.some((pid) => !pids.includes(pid)))
      watched.loss = { atMs: this.#clock.nowMs(), memoryBytes: watched.memoryBytes }
    const largest = Math.max(0, ...sizes)
    const sum = sizes.reduce((total, size) => total + size, 0)
    // The sum is cheap to read, but it counts the pages that forked processes share several times.
    const isSpread = sum - largest >= SHARE_MIN * totalBytes
    watched.pids = pids
    watched.memoryBytes = isSpread ? Math.min(sum, await memoryOf(pids)) : sum
    const othersShare = isSpread ? Math.max(0, watched.memoryBytes - largest) / totalBytes : 0
    const score = Math.min(OOM_SCORE_MAX, workloadOomScore() + Math.round(othersShare * OOM_SCORE_MAX))
    for (const pid of pids) {
      const current = oomScoreOf(pid) ?? score
      // A higher score that the app has chosen for a process stays.
      if (current < score || (current > score && current === watched.score)) setOomScore(pid, score)
    }
    watched.score = score
  }

  #countKills(counter: string): Kills | undefined {
    const kills = this.#kills.get(counter)
    const found = readKills(counter)
    if (kills && found && found.count > kills.count)
      Object.assign(kills, found, { lastMs: this.#clock.nowMs(), isUnexplained: true })
    return kills
  }

  /** A counter may also cover other workloads, and processes that are not the node's. The largest workload that has lost a process is the victim. */
  #explain(counter: string, kills: Kills): void {
    const isShared = counter === MACHINE_KILL_COUNTER || counter === killCounterOf(process.pid)
    const [victim] = [...this.#watched]
      .filter((watched) => watched.counter === counter && (!isShared || this.#isRecent(watched.loss?.atMs)))
      .sort((a, b) => (b.loss?.memoryBytes ?? 0) - (a.loss?.memoryBytes ?? 0))
    if (!victim || !kills.isUnexplained) return
    kills.isUnexplained = false
    if (!(victim.isLimited && kills.mayBeAtLimit)) this.#report(victim)
  }

  #report(watched: Watched): void {
    const nowMs = this.#clock.nowMs()
    if (nowMs - (watched.reportedMs ?? Number.NEGATIVE_INFINITY) < MINUTE_MS) return
    watched.reportedMs = nowMs
    const fields: ServiceExitFields = {
      event: 'service-ended',
      outcome: 'memory-shortage',
      cause: 'out-of-memory',
      instance: watched.instance,
      reason: MEMORY_SHORTAGE,
    }
    this.#log.warning('The kernel killed a process of a service for lack of memory', { ...fields })
  }

  #isRecent(atMs: number | undefined): boolean {
    return atMs !== undefined && this.#clock.nowMs() - atMs < SAME_KILL_MS
  }
}

function usableBytes(): number {
  return Math.min(totalmem(), process.constrainedMemory() || Number.POSITIVE_INFINITY)
}
