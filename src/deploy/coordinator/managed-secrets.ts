import { DeployError } from '../../base/errors.ts'
import { SecretMask } from '../../base/secret-mask.ts'
import type { SecretStore } from '../secrets/secret-store.ts'
import type { SecretFacts, SecretMode, Secrets } from '../contract/secrets.ts'
import type { Reconciler } from './reconciler.ts'
import type { StoredOrchestrator } from './stored-orchestrator.ts'

export interface ManagedSecretsNeeds {
  store: SecretStore
  orchestrator: Pick<StoredOrchestrator, 'usersOf'>
  reconciler: Reconciler
  /** Rolls out the latest value of a secret to the services that use it. */
  renew: (name: string, by: string) => Promise<void>
}

/** Stores secrets and updates the services that use them. */
export class ManagedSecrets implements Secrets {
  readonly #needs: ManagedSecretsNeeds

  constructor(needs: ManagedSecretsNeeds) {
    this.#needs = needs
  }

  list(): SecretFacts[] {
    return this.#needs.store
      .facts()
      .map((facts) => ({ ...facts, usedBy: this.#needs.orchestrator.usersOf(facts.name) }))
  }

  async set(name: string, value: string, by: string, mode: SecretMode = 'rollout'): Promise<SecretFacts> {
    const { store, orchestrator, reconciler, renew } = this.#needs
    const result = await reconciler.inTurn(async () => {
      const isUnchanged = store.isLatest(name, value)
      const facts =
        mode === 'compare'
          ? (store.facts().find((secret) => secret.name === name) ?? { name, version: 0, updatedAtMs: 0, by })
          : await store.set(name, value, by)
      return { ...facts, usedBy: orchestrator.usersOf(name), ...(isUnchanged && { isUnchanged }) }
    })
    if (mode === 'rollout') await renew(name, by)
    return result
  }

  mask(service: string, text: string): string {
    const used = this.list().filter(({ usedBy }) => usedBy.includes(service))
    return new SecretMask(used.flatMap(({ name }) => this.#needs.store.values(name))).text(text)
  }

  delete(name: string, by: string): Promise<void> {
    return this.#needs.reconciler.inTurn(async () => {
      const users = this.#needs.orchestrator.usersOf(name)
      if (users.length > 0) {
        const message = `Secret ${name} is used by ${users.join(', ')}. Remove or update ${users.length > 1 ? 'those services' : 'that service'} first`
        throw new DeployError('P2P_DEPLOY_REFUSED', message, { name, used_by: users })
      }
      await this.#needs.store.delete(name, by)
    })
  }
}
