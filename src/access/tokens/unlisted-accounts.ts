import type { NodeId } from '../../base/cluster/identity.ts'
import type { NodeRecord, ServiceAccountRecord } from '../../base/cluster/member.ts'
import { RpcError } from '../../base/errors.ts'

type Accounts = Promise<readonly ServiceAccountRecord[]>

/**
 * A node's cache of the service accounts that do not fit in the leader's gossip record. The record has their hash, so a
 * removed account is rejected as soon as a listed one would be, and the cache stays valid while the leader is down.
 */
export class UnlistedAccounts {
  readonly #fetch: (leader: NodeId) => Accounts
  #cached: { hash: string; accounts: Accounts } | undefined

  constructor(fetch: (leader: NodeId) => Accounts) {
    this.#fetch = fetch
  }

  /** @throws {RpcError} P2P_CLUSTER_NO_LEADER if the cache is outdated and the leader does not respond */
  async of(leader: Pick<NodeRecord, 'nodeId' | 'unlistedAccounts'> | undefined): Accounts {
    if (leader?.unlistedAccounts === undefined) return []

    const { nodeId, unlistedAccounts: hash } = leader
    const cached = this.#cached?.hash === hash ? this.#cached : { hash, accounts: this.#fetch(nodeId) }
    this.#cached = cached
    try {
      return await cached.accounts
    } catch {
      if (this.#cached === cached) this.#cached = undefined
      throw new RpcError('P2P_CLUSTER_NO_LEADER', 'Cannot check this token: the leader does not respond. Try again')
    }
  }
}
