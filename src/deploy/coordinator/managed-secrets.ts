import { DeployError } from '../../base/errors.ts'
import { SecretMask } from '../../base/secrets/secret-mask.ts'
import type { SecretStore } from '../secrets/secret-store.ts'
import type { SecretFacts, SecretMode, Secrets, SecretValue } from '../contract/secrets.ts'
import { loginOf, loginProblem } from './database-logins.ts'
import type { DesiredState } from './desired-state.ts'
import type { OrchestratorArtifacts } from './orchestrator-artifacts.ts'
import type { Reconciler } from './reconciler.ts'
import type { StoredOrchestrator } from './stored-orchestrator.ts'
import { brokenUrlWarnings } from './url-secrets.ts'
import { BUCKET_SECRET_DIGITS, BUCKET_SECRETS } from '../../base/services/buckets.ts'
import { secretNamesOf, type Deployment } from '../contract/deployment.ts'

export interface ManagedSecretsNeeds {
  store: SecretStore
  orchestrator: Pick<StoredOrchestrator, 'usersOf'>
  reconciler: Reconciler
  state: Pick<DesiredState, 'deployment' | 'index'>
  artifacts: Pick<OrchestratorArtifacts, 'get'>
  /** Rolls out the latest values of secrets to the services that use them. */
  renew: (names: readonly string[], by: string) => Promise<void>
}

/** Stores secrets and updates the services that use them. */
export class ManagedSecrets implements Secrets {
  readonly #needs: ManagedSecretsNeeds

  constructor(needs: ManagedSecretsNeeds) {
    this.#needs = needs
  }

  list(names?: readonly string[]): SecretFacts[] {
    const { store, orchestrator, state } = this.#needs
    const stored = names?.flatMap((name) => store.factsOf(name) ?? []) ?? store.facts()
    return stored.map((facts) => {
      const login = loginOf(state, facts.name)
      return { ...facts, usedBy: orchestrator.usersOf(facts.name), ...(login && { loginOf: login.database }) }
    })
  }

  async set(name: string, value: string, by: string, mode?: SecretMode): Promise<SecretFacts> {
    return (await this.setAll([{ name, value }], by, mode))[0] as SecretFacts
  }

  async setAll(values: readonly SecretValue[], by: string, mode: SecretMode = 'rollout'): Promise<SecretFacts[]> {
    const { store, orchestrator, reconciler, renew } = this.#needs
    const results = await reconciler.inTurn(async () => {
      for (const value of values) {
        this.#requireNoLogin(value)
        this.#requireValidBucketKey(value)
      }

      const changes = values.map(({ name, value }) => ({
        name,
        ...(store.isLatest(name, value) && { isUnchanged: true as const }),
        ...(store.version(name) === undefined && mode !== 'compare' && { isNew: true as const }),
        ...this.#warningsOf({ name, value }),
      }))
      if (mode !== 'compare') await store.setAll(values, by)
      return changes.map((change) => ({
        ...(store.factsOf(change.name) ?? { version: 0, updatedAtMs: 0, by }),
        usedBy: orchestrator.usersOf(change.name),
        ...change,
      }))
    })
    if (mode === 'rollout')
      await renew(
        values.map(({ name }) => name),
        by,
      )
    return results
  }

  #requireNoLogin(value: SecretValue): void {
    const problem = loginProblem({ state: this.#needs.state, secrets: this.#needs.store }, value)
    if (problem !== undefined) throw new DeployError('P2P_DEPLOY_REFUSED', problem, { name: value.name })
  }

  /** The apps would get a key that their bucket cannot accept. */
  #requireValidBucketKey({ name, value }: SecretValue): void {
    const { orchestrator, state } = this.#needs
    const users = orchestrator.usersOf(name).map((service) => state.deployment(service) as Deployment)
    const owner = users.find(({ bucket, secrets }) => bucket && secrets[BUCKET_SECRETS.key] === name)
    if (!owner || (value.length === BUCKET_SECRET_DIGITS && /^[\da-f]+$/i.test(value))) return

    const message = `${name} is the key of the bucket ${owner.service}, so it must be ${BUCKET_SECRET_DIGITS} hexadecimal digits. Run: openssl rand -hex 32 | p2p secrets set ${name}`
    throw new DeployError('P2P_DEPLOY_INVALID', message, { name })
  }

  #warningsOf({ name, value }: SecretValue): Pick<SecretFacts, 'warnings'> {
    const { orchestrator, state, artifacts, store } = this.#needs
    const users = orchestrator.usersOf(name)
    const warnings = users.flatMap((service) => {
      const deployment = state.deployment(service) as Deployment
      const { manifest } = artifacts.get(deployment.artifact) ?? {}
      return brokenUrlWarnings(deployment, manifest, (secret) => (secret === name ? value : undefined))
    })
    const clusterUse = store.clusterUseOf(name)
    if (clusterUse !== undefined && users.length > 0)
      warnings.push(
        `The secret ${name} holds ${clusterUse}, but is also given to ${users.join(', ')}. Give each service its own secret, then change the credential`,
      )
    return warnings.length > 0 ? { warnings } : {}
  }

  maskOf(services: readonly string[]): SecretMask {
    const { state, store } = this.#needs
    const used = services.flatMap((service) => state.deployment(service) ?? []).flatMap((each) => secretNamesOf(each))
    return new SecretMask(used.flatMap((name) => store.values(name)))
  }

  delete(name: string, by: string): Promise<void> {
    return this.#needs.reconciler.inTurn(async () => {
      const users = this.#needs.orchestrator.usersOf(name)
      if (users.length > 0) {
        const message = `Secret ${name} is used by ${users.join(', ')}. Remove or update ${users.length > 1 ? 'those services' : 'that service'} first`
        throw new DeployError('P2P_DEPLOY_REFUSED', message, { name, used_by: users })
      }
      const zone = this.#needs.store.zoneUsing(name)
      if (zone !== undefined) {
        const message = `Secret ${name} is the credential of a DNS zone. Disconnect it first: p2p zones remove ${zone}`
        throw new DeployError('P2P_DEPLOY_REFUSED', message, { name })
      }
      await this.#needs.store.delete(name, by)
    })
  }
}
