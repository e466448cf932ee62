import { createHash } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import type { NodeSigner } from '../../base/secrets/credentials.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { Recovery } from '../../base/cluster/recovery.ts'
import type { Clock } from '../../base/time.ts'
import { Delivery } from '../delivery.ts'
import type { NodePlan } from '../model.ts'
import { PLAN_BYTES_MAX, type SignedPlan, signPlan } from '../signed-plan.ts'
import type { DesiredState } from './desired-state.ts'

export interface PlanSenderNeeds {
  clock: Clock
  random: Random
  log: Logger
  state: DesiredState
  signer: NodeSigner
  recovery: Pick<Recovery, 'number'>
  /**
   * Whether the node is online and has reported its current plan. A coordinator must wait for that report before sending a plan, in case the
   * coordinator's own vault is stale.
   */
  isHeard(nodeId: NodeId): boolean
  /** Lists the services in the node's latest report. */
  servicesOn(nodeId: NodeId): readonly string[]
  /** Sends the plan to the node's agent. @throws {P2PError} */
  give(nodeId: NodeId, signed: SignedPlan, signal: AbortSignal): Promise<void>
  /** Called when {@link PlanSender.failure} has changed. */
  onFailure(): void
}

/** A node's plan without its revision. */
export type PlanContent = Omit<NodePlan, 'revision'>

interface MeasuredPlan {
  content: PlanContent
  /** Length of the plan's text with the longest possible revision. */
  length: number
  digest: string
}

const REVISION_LENGTH_MAX = `,"revision":${Number.MAX_SAFE_INTEGER}`.length

/** Signs and sends each node's latest plan. The revision is made durable before the plan is sent. */
export class PlanSender {
  readonly #needs: PlanSenderNeeds
  readonly #newest = new Map<NodeId, NodePlan>()
  readonly #measured = new Map<NodeId, MeasuredPlan>()
  readonly #deliveries = new Map<NodeId, Delivery>()
  /** Why each node's latest plan cannot be sent. */
  readonly #overfull = new Map<NodeId, string>()
  /**
   * Nodes whose plan still has to be sent. Either the node had not reported yet when its plan was ready, or it reported just after this
   * coordinator started, before its plan was built.
   */
  readonly #passedOver = new Set<NodeId>()

  constructor(needs: PlanSenderNeeds) {
    this.#needs = needs
  }

  /** Sets the node's plan, and sends it if it is new. */
  async set(complete: PlanContent): Promise<void> {
    const { state } = this.#needs
    const { nodeId } = complete
    const fitted = this.#fit(complete)
    if (!fitted) return

    const { content, digest } = fitted
    const provided = state.sent(nodeId)
    const { assignments, isDraining, leases, upcoming, scopes, tasks } = content
    const isEmpty = assignments.length === 0 && !isDraining && !leases && !upcoming && !scopes && !tasks
    if (!provided && isEmpty) return
    const isNew = provided?.digest !== digest
    if (!this.#needs.isHeard(nodeId)) {
      this.#passedOver.add(nodeId)
      return
    }
    const revision = isNew ? (provided?.revision ?? 0) + 1 : provided.revision
    if (isNew) await this.#save(nodeId, revision, digest)
    this.#newest.set(nodeId, { ...content, revision })
    if (isNew || this.#passedOver.has(nodeId)) this.#delivery(nodeId).request()
  }

  /**
   * The planner only estimates sizes. If a plan is too large after all, it loses its optional downloads and then the
   * services that the node does not have yet, so that the node still gets changes to those that it runs.
   */
  #fit(content: PlanContent): MeasuredPlan | undefined {
    const { nodeId } = content
    const { upcoming: _upcoming, ...required } = content

    let measured = this.#measure(content)
    if (measured.length > PLAN_BYTES_MAX) measured = measure(required)
    if (measured.length <= PLAN_BYTES_MAX) {
      this.#overfull.delete(nodeId)
      return measured
    }

    this.#refuse(nodeId, measured.length)
    const sent = this.#newest.get(nodeId)?.assignments.map(({ service }) => service) ?? []
    const reduced = measure(withOnly(required, new Set([...sent, ...this.#needs.servicesOn(nodeId)])))
    return reduced.length <= PLAN_BYTES_MAX ? reduced : undefined
  }

  /** Every pass sets every node's plan, but few plans change, so an unchanged plan is not serialised again. */
  #measure(content: PlanContent): MeasuredPlan {
    const known = this.#measured.get(content.nodeId)
    if (known && isSameContent(known.content, content)) {
      // The next pass can then recognise unchanged assignments by their identity.
      known.content = content
      return known
    }
    const measured = measure(content)
    this.#measured.set(content.nodeId, measured)
    return measured
  }

  /**
   * Whether a node reports a higher plan revision than this coordinator has ever sent to that node. This suggests that the coordinator's vault
   * is stale.
   */
  claimsNewer(nodeId: NodeId, revision: number): boolean {
    const provided = this.#needs.state.sent(nodeId)
    return revision > (provided?.revision ?? 0) && (provided?.recovery ?? 0) === this.#needs.recovery.number
  }

  /**
   * Handles the plan revision in a node's report. If the node's plan is outdated, the latest plan is sent. A node can legitimately have a
   * newer plan only if it was offline during the last recovery.
   */
  async onReportedRevision(nodeId: NodeId, revision: number): Promise<void> {
    const { state, log } = this.#needs
    const provided = state.sent(nodeId)
    if (revision < (provided?.revision ?? 0)) this.#delivery(nodeId).request()
    if (revision <= (provided?.revision ?? 0) || this.claimsNewer(nodeId, revision)) return
    log.warning('Node was offline during a restore; replacing its plan with the restored state', { node: nodeId })
    await this.continueFrom(nodeId, revision)
  }

  /** Ensures that the node's next plan has a revision higher than `revision`. */
  async continueFrom(nodeId: NodeId, revision: number): Promise<void> {
    // An empty digest forces the next reconciliation pass to create a new plan.
    await this.#save(nodeId, revision, '')
    this.#newest.delete(nodeId)
  }

  #save(nodeId: NodeId, revision: number, digest: string): Promise<void> {
    const { number } = this.#needs.recovery
    return this.#needs.state.setSent(nodeId, { revision, digest, ...(number > 0 && { recovery: number }) })
  }

  /** Returns the reason why a node did not accept its latest plan. Returns undefined if the plan was accepted or has not been sent yet. */
  failure(nodeId: NodeId): string | undefined {
    return this.#overfull.get(nodeId) ?? this.#deliveries.get(nodeId)?.failure
  }

  async stop(): Promise<void> {
    await Promise.all([...this.#deliveries.values()].map((delivery) => delivery.stop()))
  }

  /** Records that a plan is too large, so that rollouts can explain why they are stalled. */
  #refuse(nodeId: NodeId, length: number): void {
    const reason = `its plan would be ${length} bytes, and the limit is ${PLAN_BYTES_MAX}. Deploy fewer services or shorten their configuration`
    if (!this.#overfull.has(nodeId)) {
      this.#needs.log.error('Cannot send plan to node', { node: nodeId, reason })
      this.#needs.onFailure()
    }
    this.#overfull.set(nodeId, reason)
  }

  #delivery(nodeId: NodeId): Delivery {
    const existing = this.#deliveries.get(nodeId)
    if (existing) return existing
    const { clock, random, log } = this.#needs
    const delivery = new Delivery({
      clock,
      random,
      deliver: (signal) => this.#deliver(nodeId, signal),
      onFailure: (reason) => {
        log.warning('Failed to deliver plan to node', { node: nodeId, reason })
        this.#needs.onFailure()
      },
    })
    this.#deliveries.set(nodeId, delivery)
    return delivery
  }

  async #deliver(nodeId: NodeId, signal: AbortSignal): Promise<void> {
    const plan = this.#newest.get(nodeId)
    if (!plan || !this.#needs.isHeard(nodeId)) {
      this.#passedOver.add(nodeId)
      return
    }
    this.#passedOver.delete(nodeId)
    await this.#needs.give(nodeId, signPlan(this.#needs.signer, plan), signal)
  }
}

function measure(content: PlanContent): MeasuredPlan {
  const text = JSON.stringify(content)
  return {
    content,
    length: Buffer.byteLength(text) + REVISION_LENGTH_MAX,
    digest: createHash('sha256').update(text).digest('hex'),
  }
}

function withOnly(content: PlanContent, services: ReadonlySet<string>): PlanContent {
  const isKept = ({ service }: { service: string }): boolean => services.has(service)
  const { assignments, sites } = content
  return { ...content, assignments: assignments.filter(isKept), ...(sites && { sites: sites.filter(isKept) }) }
}

function isSameContent(
  { assignments, ...rest }: PlanContent,
  { assignments: others, ...otherRest }: PlanContent,
): boolean {
  return (
    assignments.length === others.length &&
    (assignments === others || assignments.every((one, i) => hasSameFields(one, others[i] as typeof one))) &&
    isDeepStrictEqual(rest, otherRest)
  )
}

/** A deep comparison that is fast if the fields are identical, as the deployments in unchanged assignments are. */
function hasSameFields<T extends object>(a: T, b: T): boolean {
  for (const key in a) if (a[key] !== b[key] && !isDeepStrictEqual(a[key], b[key])) return false
  for (const key in b) if (!(key in a)) return false
  return true
}
