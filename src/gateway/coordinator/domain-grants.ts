import { SerialQueue } from '../../base/async/serial-queue.ts'
import { RpcError } from '../../base/errors.ts'
import { type ControlStore, jsonValue, put } from '../../base/store/control-store.ts'
import type { DomainGrant, DomainGrants } from '../contract/gateway-admin.ts'
import { CLUSTER_LIMITS } from '../../base/cluster/limits.ts'

/** Store key prefix, followed by the domain and the project. */
export const DOMAIN_GRANTS = 'gateway/domain-grants/'

/** The domains that admins have granted to projects. */
export class StoredDomainGrants implements DomainGrants {
  readonly #store: ControlStore
  readonly #grants = new Map<string, DomainGrant>()
  readonly #changes = new SerialQueue()

  constructor({ store }: { store: ControlStore }) {
    this.#store = store
  }

  /** Loads a previously stored grant. */
  restore(grant: DomainGrant): void {
    this.#grants.set(keyOf(grant), grant)
  }

  list(): DomainGrant[] {
    return [...this.#grants.values()].sort((a, b) => (keyOf(a) < keyOf(b) ? -1 : 1))
  }

  add(grant: DomainGrant): Promise<void> {
    return this.#changes.run(async () => {
      if (!this.#grants.has(keyOf(grant)) && this.#grants.size >= CLUSTER_LIMITS.domainGrants.max)
        throw new RpcError(
          'P2P_GATEWAY_LIMIT',
          `A cluster can have at most ${CLUSTER_LIMITS.domainGrants.max} domain grants. Revoke one: p2p hosts revoke DOMAIN --project NAME`,
        )
      await put(this.#store, keyOf(grant), jsonValue(grant))
      this.restore(grant)
    })
  }

  remove(grant: Pick<DomainGrant, 'domain' | 'project'>): Promise<boolean> {
    return this.#changes.run(async () => {
      if (!this.#grants.has(keyOf(grant))) return false
      await this.#store.transact({ operations: [{ type: 'delete', key: keyOf(grant) }] })
      return this.#grants.delete(keyOf(grant))
    })
  }
}

function keyOf({ domain, project }: Pick<DomainGrant, 'domain' | 'project'>): string {
  return `${DOMAIN_GRANTS}${domain}/${project}`
}
