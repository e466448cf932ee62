import type { Clock } from '../base/time.ts'
import { CLIENTS_SPAN_MS, type HostClients, sumClients } from './contract/client-traffic.ts'

/** The busiest clients in a gateway's latest reports, in its node's memory. */
export class ClientHistory {
  readonly #clock: Pick<Clock, 'nowMs'>
  #reports: { atMs: number; hosts: ReadonlyMap<string, HostClients> }[] = []

  constructor(clock: Pick<Clock, 'nowMs'>) {
    this.#clock = clock
  }

  add(report: readonly [host: string, clients: HostClients][]): void {
    this.#expire()
    this.#reports.push({ atMs: this.#clock.nowMs(), hosts: new Map(report) })
  }

  of(host: string): HostClients {
    this.#expire()
    return sumClients(this.#reports.flatMap(({ hosts }) => hosts.get(host) ?? []))
  }

  #expire(): void {
    const sinceMs = this.#clock.nowMs() - CLIENTS_SPAN_MS
    this.#reports = this.#reports.filter(({ atMs }) => atMs > sinceMs)
  }
}
