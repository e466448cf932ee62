import { isDeepStrictEqual } from 'node:util'
import { codeOf, messageOf } from '../../base/errors.ts'
import { runsProgram } from '../../base/services/service-name.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { Deployment } from '../contract/deployment.ts'
import type { MethodDescriptor, ServiceContract } from '../../service/index.ts'
import type { ArtifactFacts } from '../../bundles/index.ts'
import type { OrchestratorArtifacts } from './orchestrator-artifacts.ts'

/** Maximum number of cached contracts. Loading a contract takes about a third of a second. */
const CACHED_MAX = 256

type Config = Deployment['config']

/**
 * The contract (methods and schemas) of a version that has not run yet. If the contract could not be determined, `unknown` holds a
 * human-readable reason.
 */
export type ContractOfBundle =
  (ServiceContract & { unknown?: undefined }) | { methods?: undefined; configIssues?: undefined; unknown: string }

/** Determines a bundle's contract from its manifest. If the manifest does not list the methods, the bundle's code is loaded instead. */
export class KnownContracts {
  readonly #artifacts: OrchestratorArtifacts
  readonly #known = new Map<ArtifactDigest, { contract: ContractOfBundle; config: Config }>()

  constructor(artifacts: OrchestratorArtifacts) {
    this.#artifacts = artifacts
  }

  /** @param config the configuration to validate; without it, only the methods in the result are meaningful */
  async of(digest: ArtifactDigest, config?: Config): Promise<ContractOfBundle> {
    const known = this.#known.get(digest)
    const isChecked = !known?.contract.configIssues || !config || isDeepStrictEqual(known.config, config)
    if (known && isChecked) return known.contract
    const facts = this.#artifacts.get(digest)
    if (!facts) return { unknown: `bundle ${digest} is no longer stored` }
    try {
      return this.#cache(digest, config, describedBy(facts) ?? (await this.#artifacts.describe(facts, config ?? {})))
    } catch (error) {
      const contract = { unknown: messageOf(error) }
      // Cache load failures too, because a retry would keep the user waiting and then fail in the same way.
      return codeOf(error) === 'P2P_SERVICE_LOAD_FAILED' ? this.#cache(digest, config, contract) : contract
    }
  }

  #cache(digest: ArtifactDigest, config: Config = {}, contract: ContractOfBundle): ContractOfBundle {
    if (this.#known.size >= CACHED_MAX) this.#known.delete(this.#known.keys().next().value as ArtifactDigest)
    this.#known.set(digest, { contract, config })
    return contract
  }
}

/**
 * Builds a contract from the bundle's metadata. A bundle records only method names and schemas, so the other fields get constant values that
 * never show up as a difference.
 */
function describedBy(facts: ArtifactFacts): ServiceContract | undefined {
  // A program has no methods, so there is no need to unpack it.
  if (facts.kind !== 'program' && runsProgram(facts.kind)) return { methods: [] }
  const methods = facts.methods?.map(
    (method): MethodDescriptor => ({
      service: facts.service,
      description: '',
      timeoutMs: 0,
      cacheTtlMs: 0,
      requiredRole: 'operator',
      ...method,
    }),
  )
  return methods && { methods }
}
