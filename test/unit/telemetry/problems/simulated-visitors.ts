/* Sends requests through a gateway's real counters in virtual time. Only the sockets and the app are simulated. */
import type { ServerResponse } from 'node:http'
import { setImmediate } from 'node:timers/promises'
import type { GatewayRequest } from '../../../../src/gateway/process/host-headers.ts'
import type { Finding } from '../../../../src/telemetry/contract/problem.ts'
import { SimulatedRandom } from '../../../../src/testing/simulated-random.ts'
import { SHOP, SimulatedResponse, TrialWorld } from './trial-world.ts'

const REPORT_MS = 2_000

export interface Visit {
  url: string
  /** The time that the app needs for its first byte. */
  waitMs: number
  /** Makes it a POST, whose client needs this long to send the body. */
  uploadMs?: number
  /** The time from the first byte to the last. */
  streamMs?: number
  /** The client leaves if it has no response by then. */
  timeoutMs?: number
  status?: number
}

export class SimulatedVisitors {
  readonly world: TrialWorld
  readonly random: SimulatedRandom
  /** The earliest event comes last. */
  readonly #events: { atMs: number; act: () => void }[] = []

  constructor(world: TrialWorld, seed: number) {
    this.world = world
    this.random = new SimulatedRandom(seed)
  }

  static async open(seed: number): Promise<SimulatedVisitors> {
    return new SimulatedVisitors(await TrialWorld.open(), seed)
  }

  get problem(): Finding | undefined {
    return this.world.sites.findings()[0]
  }

  /** Draws from a log-normal distribution. */
  around(median: number, sigma = 0.5): number {
    const normal = Math.sqrt(2 * this.exponential(1)) * Math.cos(2 * Math.PI * this.random.float())
    return median * Math.exp(sigma * normal)
  }

  exponential(mean: number): number {
    return -mean * Math.log(1 - this.random.float())
  }

  after(delayMs: number, act: () => void): void {
    const atMs = this.world.clock.nowMs() + delayMs
    this.#events.splice(this.#events.findLastIndex((event) => event.atMs > atMs) + 1, 0, { atMs, act })
  }

  /** Starts visits that do not wait for each other. */
  arrive(gapMs: () => number, visit: () => Visit | undefined): void {
    this.after(gapMs(), () => {
      const next = visit()
      if (next) this.send(next)
      this.arrive(gapMs, visit)
    })
  }

  /** Starts a client that sends its next request a moment after each response. */
  loop(visit: () => Visit, delayMs = 100): void {
    this.send(visit(), () => this.after(delayMs, () => this.loop(visit, delayMs)))
  }

  send({ url, waitMs, uploadMs, streamMs = 0, timeoutMs = Infinity, status = 200 }: Visit, onEnd?: () => void): void {
    const { traffic, clock } = this.world
    const request = { method: uploadMs === undefined ? 'GET' : 'POST', url, headers: {} } as GatewayRequest
    const response = new SimulatedResponse() as unknown as ServerResponse
    traffic.began(SHOP, request, response, `203.0.113.${Math.floor(200 * this.random.float())}`)
    traffic.forwarded(response, 'w1')

    if (uploadMs !== undefined) {
      const body: { bytes: number; endedMs?: number } = { bytes: 500_000 }
      traffic.passesBody(response, body)
      this.after(uploadMs, () => (body.endedMs = clock.nowMs()))
    }

    const close = (): void => {
      response.emit('close')
      onEnd?.()
    }
    const respond = (): void => {
      response.statusCode = status
      response.write('x')
      this.after(streamMs, close)
    }
    if (timeoutMs < waitMs) this.after(timeoutMs, close)
    else this.after((uploadMs ?? 0) + waitMs, respond)
  }

  /** Lets time pass. @returns whether it has stopped early, because the condition was met */
  async run(spanMs: number, until?: () => unknown): Promise<boolean> {
    const { clock } = this.world
    for (let passedMs = 0; passedMs < spanMs; passedMs += REPORT_MS) {
      const reportMs = Math.round(clock.nowMs() + REPORT_MS)
      for (let event = this.#events.at(-1); event && event.atMs <= reportMs; event = this.#events.at(-1)) {
        this.#events.pop()
        clock.advance(event.atMs - clock.nowMs())
        event.act()
      }
      clock.advance(reportMs - clock.nowMs())

      this.world.report()
      await setImmediate()
      if (until?.()) return true
    }
    return false
  }
}
