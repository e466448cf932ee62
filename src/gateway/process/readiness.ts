import type { NodeId } from '../../base/cluster/identity.ts'
import { type Random, shuffle } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import type { GatewaySettings, ServiceNode } from '../contract/gateway-settings.ts'
import { isDashboard } from '../dashboard-host.ts'
import { HostTable, hostsOf } from '../host-table.ts'
import { targetOf } from '../tunnel/tunnel-target.ts'

const CHECK_MS = 1_000
/** How long a successful probe makes further probes unnecessary. */
const PROBE_MS = 5_000
const PROBES_PER_CHECK = 3
/** Requests wait 15 s for an instance, so a shorter gap, as in a restart, fails none of them. */
const UNREACHED_MS_MAX = PROBE_MS + 15_000

interface ReadinessNeeds {
  clock: Clock
  random: Random
  /** Opens a tunnel to an instance of the service on that node, and closes it again. Rejects if that fails. */
  probe: (service: string, node: ServiceNode) => Promise<void>
}

/**
 * Decides whether a load balancer should send requests to this gateway. One reachable instance of any service is enough: a service that is down
 * is down for every gateway, and taking them all out would stop the other sites too.
 */
export class GatewayReadiness {
  readonly #needs: ReadinessNeeds
  /** Nodes with a probe in flight. A node that hangs must not delay the probes of the others. */
  readonly #probing = new Set<NodeId>()
  #instances: { service: string; node: ServiceNode }[] = []
  #needsInstance = true
  #reachedMs = -Infinity
  #isWatched = false

  constructor(needs: ReadinessNeeds) {
    this.#needs = needs
    needs.clock.every(CHECK_MS, () => this.#check())
  }

  /** Whether a load balancer has ever asked. Until then, no probes are sent. */
  get isWatched(): boolean {
    return this.#isWatched
  }

  applySettings({ plan, services, isCutOff = false }: GatewaySettings): void {
    const hosts = hostsOf(plan)
    const table = new HostTable(hosts)
    const proxied = hosts.filter(
      (host) => host.service !== undefined && !isDashboard(host) && !table.covering(host).some(({ pause }) => pause),
    )
    this.#instances = [...new Set(proxied.map(targetOf))].flatMap((service) =>
      (services[service] ?? []).map((node) => ({ service, node })),
    )
    // If no service runs anywhere, no other gateway does better, and the redirects, maintenance pages and dashboard should stay available.
    const servesOnlyOwnPages = this.#instances.length === 0 && !isCutOff && proxied.length < hosts.length
    this.#needsInstance = proxied.length > 0 && !servesOnlyOwnPages
    this.#check()
  }

  /** Answers a load balancer's health check. */
  isReady(): boolean {
    this.#isWatched = true
    return this.#needs.clock.nowMs() - this.#reachedMs < UNREACHED_MS_MAX
  }

  #check(): void {
    const { clock, random, probe } = this.#needs
    if (!this.#needsInstance || (!this.#isWatched && this.#instances.length > 0)) this.#reachedMs = clock.nowMs()
    if (clock.nowMs() - this.#reachedMs < PROBE_MS) return
    const idle = this.#instances.filter(({ node }) => !this.#probing.has(node.nodeId))
    const byNode = new Map(shuffle(random, idle).map((each) => [each.node.nodeId, each]))
    for (const { service, node } of byNode.values().take(PROBES_PER_CHECK)) {
      this.#probing.add(node.nodeId)
      probe(service, node)
        .then(() => (this.#reachedMs = clock.nowMs()))
        .catch(() => {})
        .finally(() => this.#probing.delete(node.nodeId))
    }
  }
}
