import { createHash } from 'node:crypto'
import { assert } from '../../base/assert.ts'
import {
  type ControlStore,
  type Entry,
  jsonValue,
  parseJsonValue,
  type Transaction,
} from '../../base/store/control-store.ts'
import type { PendingNode } from '../contract/enrolment.ts'
import { PkiError } from '../../base/errors.ts'
import type { NodeId, NodeRole } from '../../base/cluster/identity.ts'
import type { Clock } from '../../base/time.ts'
import { transactSteps } from '../../base/store/transact-steps.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'

export const PENDING_PREFIX = 'pki/pending/'
/** Maximum number of requests per address, so that one unauthenticated client cannot fill the queue. */
const PENDING_PER_ADDRESS_MAX = 8
/** How long a request is kept if it is never decided, or if the node never fetches the decision. */
const RETENTION_MS = 86_400_000

/**
 * The decision on a request. `issued` means that the request was approved and the certificate was issued. The same key may fetch the
 * certificate again if the response was lost.
 */
type Decision = 'none' | 'approved' | 'rejected' | 'issued'

interface StoredRequest extends PendingNode {
  decision: Decision
}

/** The identity requested by an unauthenticated node. Together with the key fingerprint, it identifies the request. */
export interface Applicant {
  node_id: NodeId
  role: NodeRole
  fingerprint: string
}

/** Join requests awaiting manual approval. Requests and decisions are in the control store, so they survive a restart. */
export class PendingQueue {
  readonly #store: ControlStore
  readonly #clock: Clock
  readonly #requestsMax: number
  readonly #requests = new Map<string, { request: StoredRequest; revision: number }>()
  /** Serialises the deletion of old requests, so that a concurrently added request is not lost. */
  readonly #cleanups = new SerialQueue()
  readonly #waiters = new Map<string, Set<() => void>>()

  constructor(store: ControlStore, clock: Clock, requestsMax: number) {
    this.#store = store
    this.#clock = clock
    this.#requestsMax = requestsMax
  }

  async load(): Promise<void> {
    for (const entry of await this.#store.range(PENDING_PREFIX)) this.#remember(entry)
  }

  /** Lists the undecided requests, oldest first. */
  list(): PendingNode[] {
    return [...this.#requests.values()]
      .filter(({ request }) => request.decision === 'none' && !this.#isOld(request))
      .map(({ request }) => publicFacts(request))
      .sort((a, b) => a.requested_at_ms - b.requested_at_ms)
  }

  /** Returns the request that matches this key, name and role exactly, together with its decision. */
  find(applicant: Applicant): { request: PendingNode; decision: Decision } | undefined {
    const found = this.#requests.get(requestId(applicant))?.request
    if (!found || this.#isOld(found)) return undefined
    return { request: publicFacts(found), decision: found.decision }
  }

  /**
   * Adds a request. An existing pending request is left unchanged, since an admin may be reviewing it.
   * @throws {PkiError} P2P_PKI_BUSY if the queue is full
   */
  async add(node: Omit<PendingNode, 'request_id' | 'requested_at_ms'>): Promise<PendingNode> {
    const found = this.find(node)
    if (found?.decision === 'none') return found.request
    const before = this.#requests.get(requestId(node))
    await this.#cleanups.run(() => this.#deleteExpired())
    const waiting = [...this.#requests.values()].filter(({ request }) => request.decision === 'none')
    const ofAddress = waiting.filter(({ request }) => request.remote_address === node.remote_address)
    if (waiting.length >= this.#requestsMax || ofAddress.length >= PENDING_PER_ADDRESS_MAX) {
      throw new PkiError(
        'P2P_PKI_BUSY',
        `Too many nodes are awaiting approval (${waiting.length} in total, ${ofAddress.length} from ${node.remote_address}). An admin can review them with: p2p nodes pending`,
      )
    }
    const request: StoredRequest = {
      ...node,
      request_id: requestId(node),
      requested_at_ms: this.#clock.wallMs(),
      decision: 'none',
    }
    // Do not overwrite a request that was concurrently added or decided.
    await this.#save(request, this.#requests.has(request.request_id) ? (before?.revision ?? 0) : 0)
    return publicFacts(request)
  }

  /**
   * Records an admin's decision.
   * @param requestIdOrNodeId a request ID, or a node ID that has exactly one pending request
   * @throws {PkiError} P2P_PKI_REQUEST_UNKNOWN; P2P_PKI_PROOF_REJECTED if the fingerprint does not match
   */
  async decide(
    requestIdOrNodeId: string,
    decision: 'approved' | 'rejected',
    fingerprint?: string,
  ): Promise<PendingNode> {
    const { request, revision } = this.#one(requestIdOrNodeId)
    const expected = fingerprint?.trim().toLowerCase().replaceAll(':', '')
    if (expected !== undefined && expected !== request.fingerprint) {
      throw new PkiError(
        'P2P_PKI_PROOF_REJECTED',
        `Fingerprint mismatch: the pending key for ${request.node_id} is ${request.fingerprint}, not ${expected}. The request came from a different machine`,
        { fingerprint: request.fingerprint },
      )
    }
    // Reset the timestamp, so that the decision gets the full retention period.
    if (!(await this.#save({ ...request, decision, requested_at_ms: this.#clock.wallMs() }, revision))) {
      throw new PkiError('P2P_PKI_REQUEST_UNKNOWN', `Another user has just approved or rejected ${request.node_id}`)
    }
    for (const wake of this.#waiters.get(request.request_id) ?? []) wake()
    return publicFacts(request)
  }

  /** Withdraws approvals that the node has not used yet. The node must request approval again. */
  async withdrawApprovals(nodeId: NodeId): Promise<void> {
    const approved = [...this.#requests].filter(
      ([, { request }]) => request.node_id === nodeId && request.decision === 'approved',
    )
    await this.#delete(approved.map(([id]) => id))
  }

  /** Returns a transaction that marks an approval as used. Commit it together with the certificate, then call {@link refresh}. */
  issuance(applicant: Applicant): Transaction {
    const id = requestId(applicant)
    const found = this.#requests.get(id)
    assert(found, 'an approved request must be in the queue')
    const issued: StoredRequest = { ...found.request, decision: 'issued' }
    return {
      compares: [{ key: PENDING_PREFIX + id, revision: found.revision }],
      operations: [{ type: 'put', key: PENDING_PREFIX + id, value: jsonValue(issued) }],
    }
  }

  /** Reloads a request from the store after other code has committed a change to it. */
  async refresh(applicant: Applicant): Promise<void> {
    const entry = await this.#store.get(PENDING_PREFIX + requestId(applicant))
    if (entry) this.#remember(entry)
  }

  /** Resolves at the next decision on this request, or when the signal is aborted; never rejects. */
  changed(applicant: Applicant, signal: AbortSignal): Promise<void> {
    const id = requestId(applicant)
    return new Promise((resolve) => {
      const waiters = this.#waiters.get(id) ?? new Set()
      this.#waiters.set(id, waiters)
      const wake = (): void => {
        waiters.delete(wake)
        if (waiters.size === 0) this.#waiters.delete(id)
        signal.removeEventListener('abort', wake)
        resolve()
      }
      waiters.add(wake)
      signal.addEventListener('abort', wake, { once: true })
      if (signal.aborted) wake()
    })
  }

  #one(requestIdOrNodeId: string): { request: StoredRequest; revision: number } {
    const waiting = [...this.#requests.values()].filter(
      ({ request }) => request.decision === 'none' && !this.#isOld(request),
    )
    const byId = waiting.find(({ request }) => request.request_id === requestIdOrNodeId)
    if (byId) return byId
    const ofNode = waiting.filter(({ request }) => request.node_id === requestIdOrNodeId)
    if (ofNode.length === 1) return ofNode[0] as { request: StoredRequest; revision: number }
    const reason =
      ofNode.length === 0
        ? `No pending join request matches ${requestIdOrNodeId}`
        : `${ofNode.length} machines are awaiting approval as ${requestIdOrNodeId}. Select one by its request ID`
    throw new PkiError('P2P_PKI_REQUEST_UNKNOWN', reason, { waiting: ofNode.map(({ request }) => request.request_id) })
  }

  async #save(request: StoredRequest, revision: number): Promise<boolean> {
    const key = PENDING_PREFIX + request.request_id
    const result = await this.#store.transact({
      compares: [{ key, revision }],
      operations: [{ type: 'put', key, value: jsonValue(request) }],
    })
    if (result.succeeded) this.#requests.set(request.request_id, { request, revision: result.revision })
    return result.succeeded
  }

  #remember({ value, revision }: Entry): void {
    const request = parseJsonValue(value) as StoredRequest
    this.#requests.set(request.request_id, { request, revision })
  }

  async #deleteExpired(): Promise<void> {
    const old = [...this.#requests].filter(([, { request }]) => this.#isOld(request))
    await this.#delete(old.map(([id]) => id))
  }

  async #delete(ids: readonly string[]): Promise<void> {
    await transactSteps(
      this.#store,
      ids.map((id) => ({
        operations: [{ type: 'delete', key: PENDING_PREFIX + id }],
        onDurable: () => this.#requests.delete(id),
      })),
    )
  }

  #isOld(request: StoredRequest): boolean {
    return request.requested_at_ms < this.#clock.wallMs() - RETENTION_MS
  }
}

/** Returns a deterministic request ID, so that a repeated request with the same key and name gets the same ID. */
function requestId(applicant: Applicant): string {
  const text = [applicant.fingerprint, applicant.role, applicant.node_id].join('/')
  return createHash('sha256').update(text).digest('hex').slice(0, 32)
}

function publicFacts(request: StoredRequest): PendingNode {
  const { decision: _, ...facts } = request
  return facts
}
