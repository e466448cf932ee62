/* Runs a gateway's watch for silence and a node's watch for hangs in virtual time. Only the sockets and the server are simulated. */
import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../../../src/base/time.ts'
import { type InstanceSilence, SilentInstances } from '../../../../src/gateway/process/silent-instances.ts'
import { HangWatch } from '../../../../src/runtime/host/hangs/hang-watch.ts'
import type { HangVerdict, InspectedServer, ThreadActivity } from '../../../../src/runtime/supervision/hang-verdict.ts'
import { SimulatedRandom } from '../../../../src/testing/simulated-random.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { SEED } from '../../../support/seed.ts'

const STEP_MS = 1_000
const CHUNK_EVERY_MS = 20_000

interface Work {
  activity: ThreadActivity
  durationMs: number
  /** Whether it sends its response bit by bit. */
  isDownload?: true
}

interface QueuedRequest extends Work {
  id: string
  doneMs: number
  /** When its client leaves, unless the response has begun. */
  leavesAtMs: number
  onBytes(): void
}

/** A server whose workers each handle one request at a time. It has no database that would excuse its silence. */
class WatchedServer {
  readonly clock = new ManualClock()
  verdict: HangVerdict | undefined
  inspections = 0
  readonly #workers: number
  readonly #timeoutMs: number
  readonly #silence: InstanceSilence
  #queue: QueuedRequest[] = []
  #requests = 0
  #cpuMs = 0

  constructor(workers: number, timeoutMs: number) {
    this.#workers = workers
    this.#timeoutMs = timeoutMs

    const watch: HangWatch = new HangWatch({
      clock: this.clock,
      probe: () => new Promise((resolve) => this.#enqueue({ activity: 'running', durationMs: 0 }, Infinity, resolve)),
      inspect: async () => this.#inspect(),
      onChange: () => (this.verdict ??= watch.verdict),
    })
    const address = { service: 'web', nodeId: 'w1', instance: 'web#1' }
    this.#silence = new SilentInstances(this.clock).watch(address, new Readable(), async (report) => {
      await watch.report(report)
      return watch.isSilent ? 'all-silent' : 'responsive'
    })
  }

  request(work: Work, timeoutMs = this.#timeoutMs): void {
    this.#silence.requested(this.#timeoutMs)
    this.#enqueue(work, timeoutMs, () => this.#silence.heard())
  }

  async step(): Promise<void> {
    this.clock.advance(STEP_MS)
    if (this.#queue.length === 0) return

    const unfinished: QueuedRequest[] = []
    for (const request of this.#queue)
      if (unfinished.length >= this.#workers || !this.#workOn(request)) unfinished.push(request)
    this.#queue = unfinished
    await setImmediate()
  }

  #enqueue(work: Work, timeoutMs: number, onBytes: () => void): void {
    const leavesAtMs = this.clock.nowMs() + timeoutMs
    this.#queue.push({ ...work, id: String(this.#requests++), doneMs: 0, leavesAtMs, onBytes })
  }

  /** The server notices that a client has left only when it writes. @returns whether the request has ended */
  #workOn(request: QueuedRequest): boolean {
    const isFinished = request.doneMs >= request.durationMs
    const writes = isFinished || (request.isDownload && request.doneMs % CHUNK_EVERY_MS === 0)
    request.doneMs += STEP_MS
    if (request.activity === 'running') this.#cpuMs += STEP_MS
    if (!writes) return false
    if (this.clock.nowMs() > request.leavesAtMs) return true

    request.leavesAtMs = Infinity
    request.onBytes()
    return isFinished
  }

  #inspect(): InspectedServer {
    const accepted = this.#queue.slice(0, this.#workers)
    this.inspections++
    return {
      activity: accepted[0]?.activity ?? 'sleeping',
      cpuMs: this.#cpuMs,
      hasUnreadRequests: this.#queue.length > accepted.length,
      connections: accepted.map(({ id, leavesAtMs }) => ({ id, isAbandoned: this.clock.nowMs() > leavesAtMs })),
      hasDependencies: false,
    }
  }
}

const SERVERS = {
  'one worker': { workers: 1, timeoutMs: MINUTE_MS, pollMs: 50_000, reportMs: 55_000 },
  'four workers and a long timeout': { workers: 4, timeoutMs: 5 * MINUTE_MS, pollMs: 90_000, reportMs: 290_000 },
  'a thread for each request': { workers: Infinity, timeoutMs: MINUTE_MS, pollMs: 55_000, reportMs: 20 * MINUTE_MS },
}

for (const [kind, { workers, timeoutMs, pollMs, reportMs }] of Object.entries(SERVERS)) {
  test(`a week of long polls, downloads and nightly reports does not restart a server with ${kind}`, async () => {
    const random = new SimulatedRandom(SEED)
    const server = new WatchedServer(workers, timeoutMs)
    const { clock } = server
    const isDue = (meanGapMs: number): boolean => random.float() < STEP_MS / meanGapMs

    clock.every(DAY_MS, () => {
      for (let report = 0; report < 12; report++) server.request({ activity: 'running', durationMs: reportMs })
    })
    while (clock.nowMs() < 7 * DAY_MS + HOUR_MS && !server.verdict) {
      const isNight = clock.nowMs() % DAY_MS < 6 * HOUR_MS
      if (isDue(isNight ? 10 * MINUTE_MS : 20_000)) server.request({ activity: 'running', durationMs: 0 }, 10_000)
      if (isDue(10 * MINUTE_MS)) server.request({ activity: 'locked', durationMs: pollMs })
      if (isDue(2 * HOUR_MS)) server.request({ activity: 'sleeping', durationMs: 10 * MINUTE_MS, isDownload: true })
      await server.step()
    }
    assert.equal(server.verdict?.reason, undefined, `seed ${SEED}, hour ${clock.nowMs() / HOUR_MS}`)
    if (workers === Infinity) return assert.equal(server.inspections, 0, 'it has responded to every probe')
    assert.ok(server.inspections > 0, 'it has been suspected')

    for (let passedMs = 0; passedMs < HOUR_MS && !server.verdict; passedMs += STEP_MS) {
      server.request({ activity: 'locked', durationMs: Infinity })
      await server.step()
    }
    assert.equal(server.verdict?.kind, 'hung', 'a deadlock after that week is found')
  })
}
