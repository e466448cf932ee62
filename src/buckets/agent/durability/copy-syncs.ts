/* Garage confirms a write once two copies have it in memory. The node that passes the confirmation on first has two copies sync. See ADR 93. */
import { z } from 'zod'
import { groupCommit } from '../../../base/async/group-commit.ts'
import type { NodeId, NodeIdentity } from '../../../base/cluster/identity.ts'
import { messageOf } from '../../../base/errors.ts'
import type { Random } from '../../../base/random.ts'
import type { Clock } from '../../../base/time.ts'
import { type Caller, contextOfNode, method, requireService, type ServiceDefinition } from '../../../service/index.ts'
import { BUCKET_QUORUM } from '../../plan/bucket-copies.ts'

const AGENT = 'deploy_agent'
const SYNC_MS_MAX = 20_000

export interface CopySyncsNeeds {
  clock: Clock
  random: Random
  identity: NodeIdentity
  calls: Pick<Caller, 'call'>
}

/** Has the copies of one bucket sync their index. */
export class CopySyncs {
  readonly #needs: CopySyncsNeeds
  readonly #service: string
  readonly #syncOwn: () => Promise<void>
  readonly #peers = new Map<NodeId, () => Promise<void>>()

  constructor(needs: CopySyncsNeeds, service: string, syncOwn: () => Promise<void>) {
    this.#needs = needs
    this.#service = service
    this.#syncOwn = syncOwn
  }

  /**
   * Asks all copies, and waits for a majority. That includes one which has the write, whichever two those are.
   * @param peers the nodes of the other copies
   * @throws {Error} if too few have synced
   */
  async sync(peers: readonly NodeId[]): Promise<void> {
    if (peers.length === 0) return this.#syncOwn()

    const others = peers.map((nodeId) => failureOf(this.#syncPeer(nodeId)))
    const ownFailure = await failureOf(this.#syncOwn())
    const failures = ownFailure === undefined ? [] : [ownFailure]

    const { promise, resolve, reject } = Promise.withResolvers<void>()
    let synced = 1 - failures.length
    const count = (failure: string | undefined): void => {
      if (failure === undefined) synced++
      else failures.push(failure)

      if (synced >= BUCKET_QUORUM) resolve()
      else if (synced + failures.length > peers.length) reject(new Error(failures.join('. ')))
    }
    for (const outcome of others) void outcome.then(count)
    return promise
  }

  /** Tells the other copies that a multipart upload is complete, because any of them may make the next backup. A copy that misses this uses the upload's start. */
  announceCompleted(peers: readonly NodeId[], key: string): void {
    for (const nodeId of peers) void failureOf(this.#call(nodeId, { completed_key: key }))
  }

  #syncPeer(nodeId: NodeId): Promise<void> {
    const sync = this.#peers.get(nodeId) ?? groupCommit(() => this.#call(nodeId))
    this.#peers.set(nodeId, sync)
    return sync()
  }

  async #call(nodeId: NodeId, params: { completed_key?: string } = {}): Promise<void> {
    const { calls, identity } = this.#needs
    const context = contextOfNode(this.#needs, identity, AGENT, SYNC_MS_MAX, new AbortController().signal)
    try {
      await calls.call(`${AGENT}/sync_bucket`, { service_name: this.#service, ...params }, context, nodeId)
    } catch (error) {
      throw new Error(`${nodeId}: ${messageOf(error)}`, { cause: error })
    }
  }
}

/** @param syncFor syncs this node's copy, unless the caller's node has none */
export function syncMethods(
  syncFor: (service: string, caller: NodeId, completedKey: string | undefined) => Promise<void>,
): NonNullable<ServiceDefinition['methods']> {
  return {
    sync_bucket: method({
      description: "Syncs the index of a bucket's copy to disk; called by the node of another copy",
      public: true,
      requiredRole: 'admin',
      timeoutMs: SYNC_MS_MAX,
      params: z.strictObject({ service_name: z.string().max(255), completed_key: z.string().max(1_024).optional() }),
      async handler({ service_name: service, completed_key: completedKey }, { caller }) {
        requireService(caller, `${AGENT}/sync_bucket`, AGENT)
        await syncFor(service, caller.nodeId, completedKey)
        return {}
      },
    }),
  }
}

function failureOf(work: Promise<void>): Promise<string | undefined> {
  return work.then(() => undefined, messageOf)
}
