import { DeployError } from '../../base/errors.ts'
import { SecretMask } from '../../base/secret-mask.ts'
import type { SecretStore } from '../secrets/secret-store.ts'
import type { SecretFacts, SecretMode, Secrets } from '../contract/secrets.ts'
import type { Reconciler } from './reconciler.ts'
import type { StoredOrchestrator } from './stored-orchestrator.ts'

/** Stores secrets and updates the services that use them. */
export class ManagedSecrets implements Secrets {
  readonly #store: SecretStore
  readonly #orchestrator: StoredOrchestrator
  readonly #reconciler: Reconciler

  constructor(store: SecretStore, orchestrator: StoredOrchestrator, reconciler: Reconciler) {
    this.#store = store
    this.#orchestrator = orchestrator
    this.#reconciler = reconciler
  }

  list(): SecretFacts[] {
    return this.#store.facts().map((facts) => ({ ...facts, usedBy: this.#orchestrator.usersOf(facts.name) }))
  }

  set(name: string, value: string, by: string, mode: SecretMode = 'rollout'): Promise<SecretFacts> {
    return this.#reconciler.inTurn(async () => {
      const isUnchanged = this.#store.isLatest(name, value)
      const facts =
        mode === 'compare'
          ? (this.#store.facts().find((secret) => secret.name === name) ?? { name, version: 0, updatedAtMs: 0, by })
          : await this.#store.set(name, value, by)
      if (mode === 'rollout') await this.#orchestrator.renewSecret(name, by)
      return { ...facts, usedBy: this.#orchestrator.usersOf(name), ...(isUnchanged && { isUnchanged }) }
    })
  }

  mask(service: string, text: string): string {
    const used = this.list().filter(({ usedBy }) => usedBy.includes(service))
    return new SecretMask(used.flatMap(({ name }) => this.#store.values(name))).text(text)
  }

  delete(name: string, by: string): Promise<void> {
    return this.#reconciler.inTurn(async () => {
      const users = this.#orchestrator.usersOf(name)
      if (users.length > 0) {
        const message = `Secret ${name} is used by ${users.join(', ')}. Remove or update ${users.length > 1 ? 'those services' : 'that service'} first`
        throw new DeployError('P2P_DEPLOY_REFUSED', message, { name, used_by: users })
      }
      await this.#store.delete(name, by)
    })
  }
}
