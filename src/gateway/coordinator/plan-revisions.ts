import { fromBase64Url, toBase64Url, utf8 } from '../../base/binary/bytes.ts'
import { type ControlStore, getJson, jsonValue, put } from '../../base/store/control-store.ts'
import type { NodeId, NodeIdentity } from '../../base/cluster/identity.ts'
import type { Random } from '../../base/random.ts'
import type { Recovery } from '../../base/cluster/recovery.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import type { Clock } from '../../base/time.ts'
import { contextOfNode, type Caller } from '../../service/index.ts'
import type { NodeSigner, NodeVerifier } from '../../deploy/index.ts'
import type { GatewayPlan } from '../contract/gateway-admin.ts'
import { signPermit } from '../permit.ts'
import { decodePlan } from '../plan-message.ts'

const REVISION = 'gateway/revision'
/** Domain separation prefix, because the same key also signs other data. */
const CONTEXT = 'p2p-core gateway plan 1\n'
const CALL_TIMEOUT_MS = 10_000

export interface PlanRevisionsNeeds {
  store: ControlStore
  clock: Clock
  random: Random
  calls: Caller
  signer: NodeSigner
  verifier: NodeVerifier
  recovery: Recovery
}

/** The gateway plan that a node is serving. It is `unverified` if no coordinator has signed it. */
export type HeldPlan =
  { kind: 'none' | 'unverified' } | { kind: 'signed'; plan: GatewayPlan; isNewer: boolean; isOutdated: boolean }

/**
 * Assigns revision numbers to gateway plans and signs the plans. If a gateway holds a higher revision than this coordinator has issued, the
 * coordinator's vault must have been restored from a backup. The signature prevents a compromised node from faking a higher revision.
 */
export class PlanRevisions {
  readonly #needs: PlanRevisionsNeeds
  readonly #identity: NodeIdentity
  readonly #writes = new SerialQueue()
  /** Gateways whose plan has been checked and is not newer than the state in this vault. */
  readonly #checked = new Set<NodeId>()
  #latest = 0
  /** The latest revision as of startup, or as of the end of the last recovery. */
  #baseline = 0

  constructor(needs: PlanRevisionsNeeds, identity: NodeIdentity) {
    this.#needs = needs
    this.#identity = identity
  }

  async start(): Promise<void> {
    this.#baseline = this.#latest = (await getJson<number>(this.#needs.store, REVISION)) ?? 0
  }

  /** Assigns the next revision to the plan and signs it. The revision is durable before any gateway sees it. */
  async sign(plan: GatewayPlan): Promise<GatewayPlan> {
    const revision = ++this.#latest
    await this.#save()
    return this.#signed({ ...plan, revision, recovery: this.#needs.recovery.number })
  }

  /**
   * Returns the plan that a node serves, unchanged except for permits from this coordinator. `p2p coordinators recover` revokes the other
   * coordinators, which voids the permits that they have signed.
   * @returns undefined if the node serves no signed plan
   */
  async withNewPermits(nodeId: NodeId, signal: AbortSignal): Promise<GatewayPlan | undefined> {
    const held = await this.heldBy(nodeId, signal)
    if (held.kind !== 'signed' || held.isOutdated) return undefined
    const permits = Object.keys(held.plan.permits).map(
      (target) => [target, signPermit(this.#needs.signer, this.#identity.cluster, target)] as const,
    )
    return this.#signed({ ...held.plan, permits: Object.fromEntries(permits) })
  }

  #signed(plan: GatewayPlan): GatewayPlan {
    const { signer } = this.#needs
    const value = toBase64Url(signer.sign(signedBytes(plan)))
    return { ...plan, signature: { value, chain: signer.certificateChainPem } }
  }

  /** Whether the node's plan may be replaced. The first call for each node fetches its plan, and begins a recovery if that plan is newer. */
  async mayReplace(nodeId: NodeId, signal: AbortSignal): Promise<boolean> {
    const { recovery } = this.#needs
    if (recovery.pendingSinceMs === undefined && !this.#checked.has(nodeId)) {
      const held = await this.heldBy(nodeId, signal)
      // A gateway that was offline during a recovery gets the state that the operator confirmed.
      const isUnseen = held.kind === 'signed' && held.isNewer && (held.plan.recovery ?? 0) >= recovery.number
      if (isUnseen) await recovery.begin()
      else this.#checked.add(nodeId)
    }
    return recovery.pendingSinceMs === undefined
  }

  /** Asks a node for its plan. @throws {RpcError} if it does not respond */
  async heldBy(nodeId: NodeId, signal: AbortSignal): Promise<HeldPlan> {
    const { calls, verifier } = this.#needs
    const context = contextOfNode(this.#needs, this.#identity, 'front_door', CALL_TIMEOUT_MS, signal)
    const response = await calls.call('gateway/get_plan', {}, context, nodeId)
    const { plan: text, isOutdated = false } = response as { plan: string | null; isOutdated?: boolean }
    if (text === null) return { kind: 'none' }
    const { signature, ...plan } = await decodePlan(text)
    if (!signature) return { kind: 'unverified' }
    const signer = verifier.verify(signedBytes(plan), fromBase64Url(signature.value), signature.chain, {
      isFormerAllowed: true,
    })
    const isOurs = signer?.role === 'coordinator' && signer.cluster === this.#identity.cluster
    if (!isOurs || plan.gateway.nodeId !== nodeId) return { kind: 'unverified' }
    return { kind: 'signed', plan, isNewer: (plan.revision ?? 0) > this.#baseline, isOutdated }
  }

  /** Continues the revision numbers from the highest revision among these plans. The operator has already reviewed the plans. */
  async continueAfter(plans: readonly GatewayPlan[]): Promise<void> {
    this.#latest = Math.max(this.#latest, ...plans.map(({ revision = 0 }) => revision))
    await this.#save()
    this.#baseline = this.#latest
  }

  #save(): Promise<unknown> {
    return this.#writes.run(() => put(this.#needs.store, REVISION, jsonValue(this.#latest)))
  }
}

/**
 * Returns the bytes to sign. A gateway stores certificates separately from the rest of the plan, so the signature must not depend on the
 * position or order of the certificates.
 */
function signedBytes({ certificates, ...rest }: GatewayPlan): Uint8Array {
  const sorted = certificates.toSorted((a, b) => (a.name < b.name ? -1 : 1))
  return utf8(CONTEXT + JSON.stringify([rest, sorted]))
}
