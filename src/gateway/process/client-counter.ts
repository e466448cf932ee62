import { busiestClients, type ClientTraffic, type HostClients } from '../contract/client-traffic.ts'
import { clientKey } from './client-check.ts'
import type { GatewayRequest } from './host-headers.ts'
import { bareAddress } from './request-headers.ts'
import { userAgentText } from './request-log.ts'

/** With n counters, a client is undercounted by at most 1/(n + 1) of the host's requests. */
const COUNTERS_MAX = 16

interface Counter extends ClientTraffic {
  /** Its requests, less one for each request that found no free counter. */
  lead: number
}

/** Finds each host's busiest clients between two reports, in constant memory (the Misra-Gries algorithm). */
export class ClientCounter {
  readonly #hosts = new Map<string, { requests: number; counters: Map<string, Counter> }>()

  add(host: string, address: string, request: Pick<GatewayRequest, 'headers'>, durationMs: number): void {
    let counts = this.#hosts.get(host)
    if (!counts) this.#hosts.set(host, (counts = { requests: 0, counters: new Map() }))
    counts.requests++

    const { counters } = counts
    const client = clientKey(address)
    const counter = counters.get(client)
    if (counter) {
      counter.lead++
      counter.requests++
      counter.durationMsTotal += durationMs
    } else if (counters.size < COUNTERS_MAX) {
      const { 'user-agent': userAgent, 'x-forwarded-for': forwardedFor } = request.headers
      // Behind a trusted proxy, the first entry is the client's own address, unless it forwards too.
      const [origin = ''] = String(forwardedFor).split(',', 1)
      const mayBeProxy = forwardedFor !== undefined && bareAddress(origin) !== address
      counters.set(client, { client, lead: 1, requests: 1, durationMsTotal: durationMs, userAgent, mayBeProxy })
    } else {
      for (const other of counters.values()) if (--other.lead === 0) counters.delete(other.client)
    }
  }

  /** Returns and resets the counters. */
  take(): [host: string, clients: HostClients][] {
    const taken = [...this.#hosts].map(([host, { requests, counters }]): [string, HostClients] => [
      host,
      { requests, busiest: busiestClients(counters.values()).map(toReport) },
    ])
    this.#hosts.clear()
    return taken
  }
}

function toReport({ client, requests, durationMsTotal, userAgent, mayBeProxy }: ClientTraffic): ClientTraffic {
  return { client, requests, durationMsTotal, userAgent: userAgent && userAgentText(userAgent), mayBeProxy }
}
