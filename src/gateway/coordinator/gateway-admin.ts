import { isIP } from 'node:net'
import { parseHostPort } from '../../transport/index.ts'
import type { Component } from '../../base/component.ts'
import { toBase64Url } from '../../base/binary/bytes.ts'
import { getJson, jsonValue, parseJsonValue, put } from '../../base/store/control-store.ts'
import type { NodeId, NodeIdentity } from '../../base/cluster/identity.ts'
import { addressForDns } from '../../base/net/private-address.ts'
import { requireConfirmed } from '../../base/cluster/recovery.ts'
import type { Timer } from '../../base/time.ts'
import type {
  FormerGateway,
  GatewayAdmin,
  Gateway,
  GatewayPlan,
  GatewayState,
  CustomCertificate,
  Host,
  HostCertificate,
  HostChange,
  SetHostOptions,
  HostFinding,
} from '../contract/gateway-admin.ts'
import type { HostRecovery } from '../contract/host-recovery.ts'
import { isDashboard } from '../dashboard-host.ts'
import { Listeners } from '../../base/async/listeners.ts'
import { contextOfNode } from '../../service/index.ts'
import { formatHost, isAddress } from '../host-name.ts'
import { HostTable } from '../host-table.ts'
import { isBehindProxy, originAt } from '../https-port.ts'
import { validityOf } from './certificate-validity.ts'
import { collectFailingRoutes, collectMisses, collectRoutes } from './collect-routes.ts'
import { planOfGateway } from './gateway-plan.ts'
import { CustomCertificates } from './custom-certificates.ts'
import { DOMAIN_GRANTS, StoredDomainGrants } from './domain-grants.ts'
import { type GuardedPortsNeeds, openPortProblem } from './guarded-ports.ts'
import { checkHost, type HostProbes } from './host-check.ts'
import { GatewayRecovery } from './host-recovery.ts'
import { OWN_CERTIFICATES, OwnCertificates, type OwnCertificatesNeeds } from './own-certificates.ts'
import { PlanRevisions, type PlanRevisionsNeeds } from './plan-revisions.ts'
import { type PublicAuthority, PublicCertificates } from './public-certificates.ts'
import { FORMER_GATEWAYS, GATEWAYS, StoredGateways, type StoredGatewaysNeeds } from './stored-gateways.ts'
import { HOSTS, StoredHosts, type StoredHostsNeeds } from './stored-hosts.ts'
import { ClusterZones, type ZoneSecrets } from './zones/cluster-zones.ts'
import type { GatewayHealthFacts } from './zones/gateway-health.ts'
import { ProjectIndex } from '../../base/services/project-index.ts'
import { encodePath } from '../../base/net/web-paths.ts'
import { withBuckets } from './bucket-hosts.ts'
import { findDominantClient } from './dominant-client.ts'
import { CLUSTER_LIMITS } from '../../base/cluster/limits.ts'
import type { LimitUse } from '../../base/cluster/limit-use.ts'
import { SignedPermits } from '../permit.ts'

const THUMBPRINT = 'gateway/thumbprint'
const DEFAULT_DOMAIN = 'gateway/default-domain'
const ROUTES_MS_MAX = 5_000
const RENEWAL_CHECK_MS = 3_600_000

export interface GatewayAdminNeeds
  extends Omit<StoredGatewaysNeeds, 'ownCertificates' | 'planOf' | 'authority' | 'revisions' | 'recovery'>,
    StoredHostsNeeds,
    PlanRevisionsNeeds {
  probes: HostProbes
  secrets: ZoneSecrets
  isPreview: (service: string) => boolean
  /** Whether a gateway's node has reported a problem since the gateway started. */
  hasFailed: (nodeId: NodeId) => boolean
  /** If absent, hosts get certificates from the cluster CA only. */
  publicAuthority?: PublicAuthority | undefined
  authority: OwnCertificatesNeeds['authority'] &
    StoredGatewaysNeeds['authority'] & { onTrustChange(listener: () => void): () => void }
}

/** Stores the cluster's gateways and hosts, and sends each gateway its plan. Coordinator only. */
export class StoredGatewayAdmin implements GatewayAdmin, Component {
  readonly name = 'gateway admin'
  readonly recovery: HostRecovery
  readonly zones: ClusterZones
  readonly domainGrants: StoredDomainGrants
  readonly #needs: GatewayAdminNeeds
  readonly #revisions: PlanRevisions
  readonly #identity: NodeIdentity
  readonly #gateways: StoredGateways
  readonly #hosts: StoredHosts
  readonly #public: PublicCertificates | undefined
  readonly #custom: CustomCertificates
  readonly #own: OwnCertificates
  readonly #permits: SignedPermits
  readonly #hostListeners = new Listeners()
  #thumbprint = ''
  #defaultDomain: string | undefined
  #hostnames: readonly string[] = []
  #previewNames: ReadonlySet<string> = new Set()
  #bucketNames: ReadonlySet<string> = new Set()
  /** The wildcard whose certificate a hostname uses instead of its own. */
  #wildcards = new Map<string, string>()
  #writableZones = ''
  #renewal: Timer | undefined
  #unsubscribe: (() => void)[] = []

  constructor(needs: GatewayAdminNeeds, identity: NodeIdentity) {
    this.#needs = needs
    this.#identity = identity
    const { publicAuthority } = needs
    const onChange = (): void => this.#sendAll()
    this.domainGrants = new StoredDomainGrants(needs)
    this.#permits = new SignedPermits(needs.signer, identity.cluster)
    this.#custom = new CustomCertificates(needs)
    this.#own = new OwnCertificates(needs, () => this.#sendAll())
    this.zones = new ClusterZones(
      {
        ...needs,
        onChange,
        hostnames: () => this.#hostnames,
        isPreviewHost: (name) => this.#previewNames.has(name),
        isBucketHost: (name) => this.#bucketNames.has(name),
        gateways: () => this.#gatewayFacts(),
      },
      identity.cluster,
    )
    const challengeFor = (name: string) => this.zones.challengeFor(name)
    this.#public =
      publicAuthority && new PublicCertificates({ ...needs, authority: publicAuthority, onChange, challengeFor })
    this.#hosts = new StoredHosts(needs, () => {
      this.#gateways.onHostsChange()
      this.#hostListeners.emit()
      this.#sendAll()
    })
    const revisions = new PlanRevisions(needs, identity)
    this.#revisions = revisions
    const planOf = async (gateway: Gateway): Promise<GatewayPlan> => revisions.sign(await this.#planOf(gateway))
    const drains = { ...needs.drains, has: (nodeId: NodeId) => this.#isClosed(nodeId) }
    this.#gateways = new StoredGateways({ ...needs, drains, ownCertificates: this.#own, planOf, revisions }, identity)
    this.recovery = new GatewayRecovery({
      membership: needs.membership,
      recovery: needs.recovery,
      revisions,
      hosts: this.#hosts,
      gateways: this.#gateways,
      adoptCertificate: (certificate) => this.#adoptCertificate(certificate),
    })
  }

  async start(): Promise<void> {
    const { store, clock, authority, publicAuthority, recovery } = this.#needs
    await this.#revisions.start()
    for (const { key, value } of await store.range('gateway/')) {
      const read = parseJsonValue(value) as never
      if (key.startsWith(GATEWAYS)) this.#gateways.restore(key.slice(GATEWAYS.length), read)
      else if (key.startsWith(FORMER_GATEWAYS)) this.#gateways.restoreFormer(read)
      else if (key.startsWith(HOSTS)) this.#hosts.restore(key.slice(HOSTS.length), read)
      else if (key.startsWith(DOMAIN_GRANTS)) this.domainGrants.restore(read)
      else if (key === DEFAULT_DOMAIN) this.#defaultDomain = (read as { domain?: string }).domain
      else if (key.startsWith(OWN_CERTIFICATES)) this.#own.restore(key.slice(OWN_CERTIFICATES.length), read)
    }
    await this.#public?.start()
    await this.#custom.start()
    this.#thumbprint = publicAuthority?.thumbprint ?? (await this.#ownThumbprint())
    await this.zones.start()
    this.#unsubscribe = [authority.onTrustChange(() => this.#sendAll()), recovery.onChange(() => this.#sendAll())]
    this.#watchBuckets()
    this.#renewal = clock.every(RENEWAL_CHECK_MS, () => this.#sendAll())
    this.#gateways.start()
    this.#sendAll()
  }

  #watchBuckets(): void {
    const { buckets } = this.#needs
    if (!buckets) return

    let known = JSON.stringify(buckets.list())
    const sendIfChanged = (): void => {
      const current = JSON.stringify(buckets.list())
      if (current === known) return
      known = current
      this.#gateways.onHostsChange()
      this.#sendAll()
    }
    this.#unsubscribe.push(buckets.onChange(sendIfChanged))
  }

  async stop(): Promise<void> {
    for (const unsubscribe of this.#unsubscribe) unsubscribe()
    this.#renewal?.cancel()
    await this.zones.stop()
    await this.#public?.stop()
    await this.#gateways.stop()
    this.#own.stop()
  }

  onHostsChange(listener: () => void): void {
    this.#unsubscribe.push(this.#hostListeners.add(listener))
  }

  limitUses(): LimitUse[] {
    return [
      ...this.#hosts.limitUses(),
      { limit: CLUSTER_LIMITS.domainGrants, used: this.domainGrants.list().length },
      { limit: CLUSTER_LIMITS.zones, used: this.zones.count },
      { limit: CLUSTER_LIMITS.gateways, used: this.gateways().length },
    ]
  }

  gateways(): Gateway[] {
    return this.#gateways.list()
  }

  formerGateways(): FormerGateway[] {
    return this.#gateways.former()
  }

  gatewayState(nodeId: NodeId): GatewayState {
    return this.#gateways.state(nodeId)
  }

  async setGateway(gateway: Gateway): Promise<void> {
    requireConfirmed(this.#needs.recovery, 'Gateways cannot be changed yet')
    return this.#gateways.set(gateway)
  }

  async removeGateway(nodeId: NodeId): Promise<boolean> {
    requireConfirmed(this.#needs.recovery, 'Gateways cannot be changed yet')
    return (await this.#gateways.remove(nodeId)) || this.#gateways.dismissFormer(nodeId)
  }

  hosts(): Host[] {
    return this.#hosts.list()
  }

  defaultDomain(): string | undefined {
    return this.#defaultDomain
  }

  async setDefaultDomain(domain: string | undefined): Promise<void> {
    await put(this.#needs.store, DEFAULT_DOMAIN, jsonValue({ domain }))
    this.#defaultDomain = domain
  }

  async setHost(change: HostChange, options?: SetHostOptions): Promise<Host> {
    this.#requireChangeable()
    return this.#hosts.set(change, options)
  }

  async openPortProblem(change: HostChange): Promise<string | undefined> {
    const { membership, calls } = this.#needs
    const changed = await this.#hosts.set(change, { move: true, dryRun: true })
    const checkPorts: GuardedPortsNeeds['checkPorts'] = async (nodeId, params) => {
      const signal = AbortSignal.timeout(ROUTES_MS_MAX)
      const context = contextOfNode(this.#needs, this.#identity, 'front_door', ROUTES_MS_MAX, signal)
      return (await calls.call('system/check_ports', params, context, nodeId)) as { refusal?: string }
    }
    return openPortProblem({ membership, checkPorts }, this.hosts(), changed)
  }

  async removeHost(host: Pick<Host, 'name' | 'path'>): Promise<boolean> {
    this.#requireChangeable()
    return this.#hosts.remove(host)
  }

  /** Deletes the certificates that were issued for a hostname, unless a host still has that name. */
  async deleteIssuedCertificates(name: string): Promise<void> {
    if (this.hosts().some((host) => host.name === name)) return
    await this.#public?.delete(name)
    await this.#own.delete({ name })
  }

  /**
   * Rejects changes to hosts while a restore is unconfirmed, because gateways on other nodes may have newer hosts that would overwrite the
   * change. Changes are allowed if there are no such gateways: the backup is then the only source, and the operator must be able to protect a
   * host before this node's gateway starts serving it. After any other recovery, that gateway is still serving its own plan.
   */
  #requireChangeable(): void {
    const { recovery } = this.#needs
    const isServed = this.gateways().some(
      ({ nodeId }) => nodeId !== this.#identity.nodeId || recovery.source !== 'backup',
    )
    if (isServed) requireConfirmed(recovery, 'Hosts cannot be changed yet')
  }

  async #adoptCertificate({ name, chainPem, keyPem, isPublic, isUploaded }: HostCertificate): Promise<void> {
    if (!isPublic || validityOf(chainPem).endsMs <= this.#needs.clock.wallMs()) return
    if (!isUploaded) await this.#public?.adopt({ name, chainPem, keyPem })
    else if (this.#custom.for(name)?.chainPem !== chainPem)
      await this.#custom.add({ certificate: chainPem, key: keyPem, by: 'recovery' })
  }

  certificates(): CustomCertificate[] {
    return this.#custom.list()
  }

  async addCertificate(
    provided: Parameters<GatewayAdmin['addCertificate']>[0],
  ): Promise<CustomCertificate & { warning?: string }> {
    const added = await this.#custom.add(provided)
    this.#sendAll()
    return added
  }

  async removeCertificate(name: string): Promise<boolean> {
    const isRemoved = await this.#custom.remove(name)
    if (isRemoved) this.#sendAll()
    return isRemoved
  }

  renewCertificate(name: string): boolean {
    return this.#public?.renew(this.#orderedName(name)) ?? false
  }

  routes(host: string, rangeMs: number): ReturnType<GatewayAdmin['routes']> {
    return collectRoutes(...this.#askGateways('gateway/get_routes', { host, range_ms: rangeMs }))
  }

  failingRoutes(host: string): ReturnType<typeof collectFailingRoutes> {
    const wallMs = (): number => this.#needs.clock.wallMs()
    return collectFailingRoutes(...this.#askGateways('gateway/get_failing_routes', { host }), wallMs)
  }

  misses(host: string): ReturnType<typeof collectMisses> {
    const wallMs = (): number => this.#needs.clock.wallMs()
    return collectMisses(...this.#askGateways('gateway/get_failing_routes', { host }), wallMs)
  }

  dominantClient(host: string): ReturnType<typeof findDominantClient> {
    const nodes = this.#needs.membership
      .members()
      .flatMap(({ record: { addresses, gatewayAddress } }) => [
        ...addresses.flatMap((address) => parseHostPort(address)?.host ?? []),
        ...(gatewayAddress === undefined ? [] : [gatewayAddress]),
      ])
    const listed = this.gateways().flatMap(({ trustedProxies, proxyProtocol = [] }) => [
      ...trustedProxies,
      ...proxyProtocol,
    ])
    const proxies = [...listed, ...(this.zones.cloudflare()?.ranges ?? [])]

    return findDominantClient(...this.#askGateways('gateway/get_clients', { host }), { nodes, proxies })
  }

  #askGateways(method: string, params: Record<string, unknown>): Parameters<typeof collectRoutes> {
    const signal = AbortSignal.timeout(ROUTES_MS_MAX)
    const context = contextOfNode(this.#needs, this.#identity, 'front_door', ROUTES_MS_MAX, signal)
    const gateways = this.gateways().map(({ nodeId }) => nodeId)
    return [gateways, (nodeId) => this.#needs.calls.call(method, params, context, nodeId)]
  }

  async check(requested: Pick<Host, 'name' | 'path'>, signal: AbortSignal): Promise<HostFinding[] | undefined> {
    const hosts = this.hosts()
    const host = new HostTable(hosts).find(requested.name, encodePath(requested.path))
    if (!host) return undefined
    const { probes, membership } = this.#needs
    const alive = membership.members().filter(({ status }) => status === 'alive')
    const nodes = isDashboard(host)
      ? [membership.self()]
      : alive.filter(({ record }) => record.services.some(({ name }) => name === host.service))
    const gateways = this.gateways().flatMap((gateway) => {
      const { record } = alive.find((member) => member.record.nodeId === gateway.nodeId) ?? {}
      // In a cloud, clients reach the gateway at its public address. A DNS record needs an IP address, so hostnames are skipped.
      const known = [...(record?.publicAddresses ?? []), ...(record?.addresses ?? [])].flatMap(
        (text) => parseHostPort(text)?.host ?? [],
      )
      const address = addressForDns(known.filter((text) => isIP(text) !== 0)) ?? known[0]
      return address === undefined ? [] : { ...gateway, address }
    })
    const offline = this.gateways().flatMap(({ nodeId }) => {
      const { record, status } = membership.get(nodeId) ?? {}
      const addresses = [...(record?.publicAddresses ?? []), ...(record?.addresses ?? [])]
      return status === 'alive' ? [] : { nodeId, hosts: addresses.flatMap((text) => parseHostPort(text)?.host ?? []) }
    })
    const certified = hosts.some(({ name }) => name === requested.name) ? requested : host
    const findings = await checkHost(
      probes,
      {
        host: { ...host, name: requested.name },
        nodes: nodes.map(({ record }) => record.nodeId),
        gateways,
        offline,
        thumbprint: this.#thumbprint,
        problem: this.certificateOf(certified.name)?.problem,
      },
      signal,
    )
    // Advice about firewalls would mislead if the address is someone else's.
    const conflict = this.zones.conflictAt(certified.name)
    const failed = findings.find(({ subject, isFine }) => !isFine && (subject === 'dns' || subject === 'port'))
    if (failed && conflict !== undefined) failed.remedy = conflict
    if (formatHost(host) === formatHost(requested)) return findings
    const text = `${formatHost(requested)} is served by the host ${formatHost(host)}`
    return [{ subject: 'service', isFine: true, text }, ...findings]
  }

  /**
   * Returns a key thumbprint to use when ACME is not configured. Gateways still need a thumbprint, because their response to a challenge is
   * used to check whether a name resolves to this cluster.
   */
  async #ownThumbprint(): Promise<string> {
    const { store, random } = this.#needs
    const known = await getJson<string>(store, THUMBPRINT)
    const thumbprint = known ?? toBase64Url(random.bytes(32))
    if (known === undefined) await put(store, THUMBPRINT, jsonValue(thumbprint))
    return thumbprint
  }

  certificateOf(name: string): ReturnType<GatewayAdmin['certificateOf']> {
    if (isAddress(name)) return undefined
    const provided = this.#custom.for(name)
    if (provided) {
      const problem = this.#custom.problem(name)
      return { ...validityOf(provided.chainPem), isPublic: true, ...(problem !== undefined && { problem }) }
    }
    const ordered = this.#public?.get(this.#orderedName(name))
    const isPublic = ordered !== undefined
    const chainPem = ordered?.chainPem ?? this.#own.chainOf(name)
    const problem = this.#public?.problem(this.#orderedName(name))
    return {
      ...(chainPem !== undefined && validityOf(chainPem)),
      isPublic,
      ...(problem !== undefined && { problem }),
    }
  }

  originOf(name: string): string {
    const canOrder = this.#public !== undefined && !isAddress(name) && !name.endsWith('.localhost')
    return originAt(this.gateways()[0], name, canOrder || this.#custom.for(name) !== undefined)
  }

  #orderedName(name: string): string {
    return this.#wildcards.get(name) ?? name
  }

  /** A drained gateway keeps serving while DNS still sends clients to it. */
  #isClosed(nodeId: NodeId): boolean {
    return this.#needs.drains.has(nodeId) && !this.zones.withdrawalOf(nodeId)
  }

  #gatewayFacts(): GatewayHealthFacts[] {
    const { membership, drains, hasFailed } = this.#needs
    return this.gateways().map((gateway) => {
      const { nodeId } = gateway
      const isDrained = drains.has(nodeId)
      const state = isDrained ? 'drained' : this.#gateways.state(nodeId).state
      return {
        nodeId,
        isDrained,
        member: membership.get(nodeId),
        state: state === 'running' && hasFailed(nodeId) ? 'failed' : state,
        isBehindProxy: isBehindProxy(gateway),
      }
    })
  }

  #orderCertificates(certificates: PublicCertificates): void {
    const { writable } = this.zones
    if (writable !== this.#writableZones) certificates.retryUnreachable()
    this.#writableZones = writable
    // Previews share a wildcard, because authorities limit the certificates per domain. One that already has its own keeps it.
    this.#wildcards = new Map(
      this.hosts().flatMap(({ name, service }) => {
        const wildcard = name.replace(/^[^.]+/, '*')
        const shares =
          service !== undefined &&
          this.zones.zoneOf(wildcard) !== undefined &&
          this.#needs.isPreview(service) &&
          !certificates.has(name)
        return shares ? [[name, wildcard] as const] : []
      }),
    )
    const names = this.#hostnames
      .filter((name) => this.#custom.for(name) === undefined)
      .map((name) => this.#orderedName(name))
    const services = new Map(
      this.hosts().flatMap(({ name, service }) =>
        service === undefined ? [] : [[this.#orderedName(name), service] as const],
      ),
    )
    const projectOf = (name: string): string =>
      (this.#needs.projects?.() ?? ProjectIndex.EMPTY).of(services.get(name) ?? '')
    // Only DNS-01 can validate a wildcard.
    certificates.setNames(
      names.filter((name) => !name.startsWith('*') || writable !== '' || certificates.has(name)),
      projectOf,
    )
  }

  #sendAll(): void {
    const hosts = this.hosts()
    const names = hosts.map(({ name }) => name)
    const others = hosts.filter(({ service }) => service === undefined || !this.#needs.isPreview(service))
    this.#previewNames = new Set(names).difference(new Set(others.map(({ name }) => name)))
    const buckets = new Set(this.#needs.buckets?.list().map(({ service }) => service))
    this.#bucketNames = new Set(hosts.flatMap(({ name, service = '' }) => (buckets.has(service) ? name : [])))
    this.#hostnames = [...new Set(names)].filter((name) => !isAddress(name))
    if (this.#needs.recovery.pendingSinceMs !== undefined) return this.#gateways.sendAll()
    this.#custom.warn(names)
    if (this.#public) this.#orderCertificates(this.#public)
    this.#gateways.sendAll()
  }

  #planOf(gateway: Gateway): Promise<GatewayPlan> {
    const { membership, buckets } = this.#needs
    return planOfGateway(gateway, withBuckets(this.hosts(), buckets?.list() ?? []), {
      permits: this.#permits,
      identity: this.#identity,
      dashboardAddress: membership.self().record.addresses[0],
      ownCertificates: this.#own,
      knownCertificate: (name) => this.#custom.for(name) ?? this.#public?.get(this.#orderedName(name)),
      thumbprint: this.#thumbprint,
      isDrained: this.#isClosed(gateway.nodeId),
      cloudflare: this.zones.cloudflare(),
    })
  }
}
