import type { NodeId } from '../../base/cluster/identity.ts'
import type { Finding } from '../contract/problem.ts'

/** A restart takes a second, so the problem stays for long enough to be seen and to raise its alert. */
const SHOWN_MS = 2 * 60_000
/** A host that is still slow or failing this long after the restart has another problem, which the hang must not hide. */
const AFTERMATH_MS = 45_000
const SERVICES_MAX = 4_096

interface Hang {
  nodeId: NodeId
  timeMs: number
  reason: string | undefined
}

/** Reports the services of which a node has just terminated a hung instance. */
export class RecentHangs {
  readonly #latest = new Map<string, Hang>()

  add(service: string, hang: Hang): void {
    if (this.#latest.has(service) || this.#latest.size < SERVICES_MAX) this.#latest.set(service, hang)
  }

  /** Adds the hangs to the other problems, as the cause of those of their hosts. */
  explain(findings: readonly Finding[], nowMs: number): Finding[] {
    for (const [service, { timeMs }] of this.#latest) if (nowMs - timeMs >= SHOWN_MS) this.#latest.delete(service)

    const explained = findings.map((finding) => {
      const { host, service = '', causedBy = [] } = finding
      const hang = this.#latest.get(service)
      if (host === undefined || !hang || nowMs - hang.timeMs >= AFTERMATH_MS) return finding
      return { ...finding, causedBy: [...causedBy, `service/${service}/hung`] }
    })
    return [...explained, ...this.#findings()]
  }

  #findings(): Finding[] {
    return [...this.#latest].map(([service, { nodeId, timeMs, reason = 'hung' }]) => ({
      id: `service/${service}/hung`,
      cause: 'hung',
      severity: 'warning',
      title: `Service ${service} hung and was restarted`,
      brief: 'hung and was restarted',
      detail: `An instance on ${nodeId} ${reason}.`,
      remedy: `To find out why, read what it logged last: p2p logs ${service}. If a route needs that long, raise its host's timeout: p2p hosts set HOST --timeout 5m`,
      service,
      nodes: [nodeId],
      causedBy: [`service/${service}`],
      sinceMs: timeMs,
    }))
  }
}
