import { X509Certificate } from 'node:crypto'
import { z } from 'zod'
import type { Component } from '../base/component.ts'
import type { RevocationList } from '../base/secrets/credentials.ts'
import type { NodeIdentity } from '../base/cluster/identity.ts'
import type { Logger } from '../base/logging/log.ts'
import { ADDRESSES_MAX, type Membership } from '../base/cluster/member.ts'
import type { Recovery } from '../base/cluster/recovery.ts'
import { SerialQueue } from '../base/async/serial-queue.ts'
import type { Clock, Timer } from '../base/time.ts'
import { requireLeader, requireService, defineService, method, type ServiceDefinition } from '../service/index.ts'
import type { Transport } from '../transport/index.ts'
import type { GatewayPlan } from './contract/gateway-admin.ts'
import type { GatewaySettings } from './contract/gateway-settings.ts'
import type { GatewayProcess } from './gateway-process.ts'
import { PlanStore, type PlanStoreNeeds } from './plan-store.ts'
import { forwardOwnGateway, type TunnelForwarderNeeds } from './tunnel/tunnel-forwarder.ts'
import type { TunnelServer } from './tunnel/tunnel-server.ts'
import { settingsOfGateway } from './gateway-settings.ts'
import { decodePlan, encodePlan } from './plan-message.ts'

const RETRY_MS = 5_000

export interface GatewayAgentNeeds extends PlanStoreNeeds {
  clock: Clock
  log: Logger
  membership: Membership
  revocations: RevocationList
  recovery: Pick<Recovery, 'backupNumber'>
  process: GatewayProcess
  tunnels: TunnelServer
  transport: Pick<Transport, 'address' | 'onUpgrade' | 'facts'>
  paths: TunnelForwarderNeeds['paths']
}

interface GatewayAgentOptions extends Pick<GatewaySettings, 'traceRatio'> {
  identity: NodeIdentity
  softwareVersion: string
}

/** The gateway component that runs on every node. It is idle until a coordinator makes the node a gateway. */
export class GatewayAgent implements Component {
  readonly name = 'gateway'
  /** Built-in service, to be registered before the services start. */
  readonly service: ServiceDefinition
  readonly #needs: GatewayAgentNeeds
  readonly #cluster: string
  readonly #traceRatio: number | undefined
  readonly #changes = new SerialQueue()
  readonly #stored: PlanStore
  #plan: GatewayPlan | undefined
  /** Set if the plan was loaded at startup and is known to have been replaced. */
  #isOutdated = false
  #storeProblem: string | undefined
  #retry: Timer | undefined
  #sent: { plan: GatewayPlan | undefined; rest: string } | undefined
  #unsubscribe: (() => void)[] = []

  constructor(needs: GatewayAgentNeeds, options: GatewayAgentOptions) {
    this.#needs = needs
    this.#stored = new PlanStore(needs)
    this.#cluster = options.identity.cluster
    this.#traceRatio = options.traceRatio
    this.service = defineService({
      name: 'gateway',
      version: options.softwareVersion,
      description: 'Accepts external requests if this node is a gateway',
      methods: {
        take_plan: method({
          description: 'Applies a gateway plan, or stops the gateway if the plan is null. Used by coordinators',
          public: true,
          requiredRole: 'admin',
          params: z.strictObject({ plan: z.string().nullable() }),
          handler: async ({ plan }, { caller }) => {
            requireLeader(caller, 'gateway/take_plan', 'front_door', needs.membership)
            await this.#changes.run(async () => this.#applyPlan(plan === null ? undefined : await decodePlan(plan)))
            if (plan === null) await this.#needs.process.ended
            const unsaved = this.#storeProblem !== undefined && { storeProblem: this.#storeProblem }
            // A leader of 3.20 takes a gateway without `hasHostOptions` for one that ignores them.
            return this.#plan && !this.#plan.isDrained
              ? { ...(await this.#needs.process.state()), hasHostOptions: true, ...unsaved }
              : { ...unsaved }
          },
        }),
        get_plan: method({
          description: 'Returns the plan that this gateway serves, or null. Used by coordinators',
          public: true,
          requiredRole: 'admin',
          params: z.strictObject({}),
          handler: async (_params, { caller }) => {
            requireLeader(caller, 'gateway/get_plan', 'front_door', needs.membership)
            return {
              plan: this.#plan ? await encodePlan(this.#plan) : null,
              ...(this.#isOutdated && { isOutdated: true }),
            }
          },
        }),
        get_routes: method({
          description: "Returns a host's recent requests by route. Used by coordinators",
          public: true,
          requiredRole: 'admin',
          params: z.strictObject({ host: z.string(), range_ms: z.number().min(0) }),
          handler: ({ host, range_ms: rangeMs }, { caller }) => {
            requireLeader(caller, 'gateway/get_routes', 'front_door', needs.membership)
            return needs.process.routes.of(host, rangeMs)
          },
        }),
        get_failing_routes: method({
          description: "Returns the counts over time of a host's failing routes. Used by coordinators",
          public: true,
          requiredRole: 'admin',
          params: z.strictObject({ host: z.string() }),
          handler: ({ host }, { caller }) => {
            requireLeader(caller, 'gateway/get_failing_routes', 'front_door', needs.membership)
            return { routes: needs.process.routes.failing(host), misses: needs.process.routes.misses(host) }
          },
        }),
        get_clients: method({
          description: "Returns a host's busiest clients. Used by coordinators",
          public: true,
          requiredRole: 'admin',
          params: z.strictObject({ host: z.string() }),
          handler: ({ host }, { caller }) => {
            requireLeader(caller, 'gateway/get_clients', 'front_door', needs.membership)
            return needs.process.clients.of(host)
          },
        }),
        dial_gateway: method({
          description: 'Makes this node dial a gateway when that gateway cannot reach the node. Used by gateways',
          public: true,
          requiredRole: 'admin',
          params: z.strictObject({
            token: z.string().max(64),
            addresses: z.array(z.string().max(300)).max(ADDRESSES_MAX),
          }),
          handler: async ({ token, addresses }, { caller, signal }) => {
            requireService(caller, 'gateway/dial_gateway', 'gateway')
            await needs.tunnels.dial(caller.nodeId, { token, addresses }, signal)
            return {}
          },
        }),
      },
    })
  }

  /** Maximum time that `stop` may take. */
  get stopMsMax(): number {
    return this.#needs.process.stopMsMax
  }

  async start(_signal?: AbortSignal): Promise<void> {
    const { log, membership, revocations } = this.#needs
    forwardOwnGateway(this.#needs, membership.self().record.nodeId)
    const { plan, isOutdated } = await this.#stored.load()
    this.#plan = plan
    this.#isOutdated = isOutdated
    if (isOutdated)
      log.warning('The stored gateway plan is outdated; accepting no requests until the coordinator sends one')
    this.#unsubscribe = [
      membership.onChange(({ member: { record }, isRemoved }) => {
        this.#update()
        if (isRemoved && revocations.isRevoked(record.certificateSerial)) this.#needs.process.disconnect(record.nodeId)
      }),
      revocations.onChange(() => void this.#changes.run(() => this.#stopIfRevoked())),
    ]
    await this.#changes.run(() => this.#stopIfRevoked())
    this.#update()
  }

  async stop(): Promise<void> {
    for (const unsubscribe of this.#unsubscribe) unsubscribe()
    await this.#changes.settled
    this.#retry?.cancel()
    await this.#needs.process.stop()
  }

  /**
   * Stops the gateway if its certificate has been revoked. This happens if the gateway was removed while its node was offline, or if the node
   * itself was removed. Never rejects.
   */
  async #stopIfRevoked(): Promise<void> {
    const { log, revocations } = this.#needs
    if (!this.#plan) return
    const { serialNumber } = new X509Certificate(this.#plan.identity.certificateChainPem)
    if (!revocations.isRevoked(serialNumber.toLowerCase())) return
    log.warning('Gateway certificate revoked; this node is no longer a gateway')
    await this.#applyPlan(undefined)
  }

  /** Applies the plan and then stores it, so that a full or slow disk never delays a stricter access rule. Never rejects. */
  async #applyPlan(plan: GatewayPlan | undefined): Promise<void> {
    this.#plan = plan
    this.#isOutdated = false
    this.#update()
    await this.#save()
  }

  /** Stores the current plan, and schedules another attempt if that fails. Never rejects. */
  async #save(): Promise<void> {
    const { clock, log } = this.#needs
    const reason = await this.#stored.save(this.#plan)
    if (reason !== undefined && this.#storeProblem === undefined) log.error('Failed to store gateway plan', { reason })
    this.#storeProblem = reason
    this.#retry?.cancel()
    if (reason !== undefined) this.#retry = clock.after(RETRY_MS, () => void this.#changes.run(() => this.#save()))
  }

  /** Sends the settings to the gateway process if they changed. Unrelated gossip has no effect. */
  #update(): void {
    // Do not serve a plan that was restored from a backup of this node's vault: it may lack a password that was set after the backup.
    const isRestored = (this.#plan?.recovery ?? 0) < this.#needs.recovery.backupNumber
    const isCurrent = !isRestored && !this.#isOutdated
    const served = this.#plan?.isDrained || !isCurrent ? undefined : this.#plan
    const settings =
      served && settingsOfGateway(this.#needs, served, { cluster: this.#cluster, traceRatio: this.#traceRatio })
    // The plan can have megabytes, and is replaced rather than changed.
    const rest = JSON.stringify({ ...settings, plan: undefined })
    if (rest === this.#sent?.rest && settings?.plan === this.#sent.plan) return
    this.#sent = { plan: settings?.plan, rest }
    this.#needs.process.applySettings(settings)
  }
}
