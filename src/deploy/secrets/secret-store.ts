import { hash, timingSafeEqual } from 'node:crypto'
import { type ControlStore, jsonValue, parseJsonValue } from '../../base/store/control-store.ts'
import { DeployError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { isSharedTaskSecret } from '../../base/services/databases.ts'
import { type KnownProjects, ProjectIndex } from '../../base/services/project-index.ts'
import type { Clock } from '../../base/time.ts'
import type { SecretFacts, SecretValue } from '../contract/secrets.ts'
import { CLUSTER_LIMITS } from '../../base/cluster/limits.ts'
import { type Holding, isNearlyFull, limitRefusal, type LimitUse } from '../../base/cluster/limit-use.ts'

/** Number of recent values that are kept for each secret, so that a rollback can restore an earlier value. */
const VERSIONS_MAX = 5

interface StoredSecret {
  /**
   * The last version number that was assigned. It is retained when the secret is deleted, so that version numbers are never reused. Otherwise
   * a node that was offline could mistake an old value for a new value.
   */
  lastVersion: number
  /** Stored values; empty after a deletion. */
  versions: { version: number; value: string; atMs: number; by: string }[]
  /** Set if it was deleted together with all the data that could depend on it. */
  isWithData?: true
}

const PREFIX = 'secrets/'

/** Maximum size of a value: enough for a certificate chain with its key. */
export const SECRET_BYTES_MAX = 64 * 1_024

const MEASURES = ['secrets', 'secretValues'] as const

type SecretUse = Record<(typeof MEASURES)[number], number>
type StoredFacts = Omit<SecretFacts, 'usedBy'>

/** Valid names have 1 to 128 letters, digits, `_`, `-`, `.` and `/`, and begin with a letter or digit: `shop/db-password`. */
const SECRET_NAME = /^[A-Za-z0-9][A-Za-z0-9._/-]{0,127}$/

/** Returns what the cluster itself uses a secret for, such as "the credentials of backups", or undefined if the secret is not the cluster's own. */
export type ClusterUseOf = (name: string) => string | undefined

interface SecretStoreNeeds {
  store: ControlStore
  clock: Clock
  log: Logger
  zoneUsing?: SecretStore['zoneUsing']
  projects?: KnownProjects
  isBackupCredential?: (name: string) => boolean
  /** Lists the secrets that the coordinator's configuration file names. */
  configuredUseOf?: ClusterUseOf | undefined
}

/** Stores secrets in the coordinator's encrypted vault and in memory. Changes are serialised, and are durable once their promise resolves. */
export class SecretStore {
  /** Returns a DNS zone whose credential is in this secret. */
  readonly zoneUsing: (name: string) => string | undefined
  /** The one list of the cluster's own secrets, which no project may get or set. Everything that the cluster reads from this store belongs here. */
  readonly clusterUseOf: ClusterUseOf
  readonly #needs: SecretStoreNeeds & { projects: KnownProjects }
  readonly #secrets = new Map<string, StoredSecret>()
  /** The secrets that have a value, by the part of their names before the first slash. */
  readonly #folders = new Map<string, SecretUse & { names: Set<string> }>()
  #digest = 0n

  constructor(needs: SecretStoreNeeds) {
    const { zoneUsing = () => undefined, isBackupCredential, configuredUseOf } = needs
    this.clusterUseOf = (name) => {
      if (isSharedTaskSecret(name)) return "a login of the cluster's database for tasks"

      const zone = zoneUsing(name)
      if (zone !== undefined) return `the credential of the DNS zone ${zone}`
      return isBackupCredential?.(name) ? 'the credentials of backups' : configuredUseOf?.(name)
    }
    this.zoneUsing = zoneUsing
    this.#needs = { projects: () => ProjectIndex.EMPTY, ...needs }
  }

  async load(): Promise<void> {
    for (const { key, value } of await this.#needs.store.range(PREFIX)) {
      this.#remember(key.slice(PREFIX.length), parseJsonValue(value) as StoredSecret)
    }
  }

  /** @param prefix limits the list to the names that start with it. It must contain a slash */
  facts(prefix?: string): StoredFacts[] {
    const names = prefix === undefined ? this.#secrets.keys() : (this.#folders.get(folderOf(prefix))?.names ?? [])
    return [...names]
      .filter((name) => name.startsWith(prefix ?? ''))
      .sort()
      .flatMap((name) => this.factsOf(name) ?? [])
  }

  factsOf(name: string): StoredFacts | undefined {
    const newest = this.#secrets.get(name)?.versions[0]
    return newest && { name, version: newest.version, updatedAtMs: newest.atMs, by: newest.by }
  }

  /** Changes whenever {@link facts} does. It reveals nothing about the values. */
  get digest(): string {
    return this.#digest.toString(16)
  }

  limitUses(): LimitUse[] {
    return MEASURES.map((measure) => this.#useOf(measure))
  }

  /** Returns the requested version if it is still stored, otherwise the latest. @returns undefined if the secret does not exist */
  version(name: string, requested?: number): number | undefined {
    const { versions = [] } = this.#secrets.get(name) ?? {}
    return (versions.find(({ version }) => version === requested) ?? versions[0])?.version
  }

  /** Returns the version that a new value would get. */
  nextVersion(name: string): number {
    return (this.#secrets.get(name)?.lastVersion ?? 0) + 1
  }

  zoneCredential(name: string): string | undefined {
    return this.#secrets.get(name)?.versions[0]?.value
  }

  /** Withholds the credential of a DNS zone, so that it reaches no service, build or backup. */
  value(name: string, version: number): string | undefined {
    if (this.zoneUsing(name) !== undefined) return undefined
    return this.#secrets.get(name)?.versions.find((candidate) => candidate.version === version)?.value
  }

  /** Returns every stored version of a secret. */
  values(name: string): string[] {
    return this.#secrets.get(name)?.versions.map(({ value }) => value) ?? []
  }

  /** Whether the value equals the secret's latest value. */
  isLatest(name: string, value: string): boolean {
    const latest = this.#secrets.get(name)?.versions[0]
    return (
      latest !== undefined && timingSafeEqual(hash('sha256', latest.value, 'buffer'), hash('sha256', value, 'buffer'))
    )
  }

  /** Stores a value as a new version, unless it equals the latest value. @throws {DeployError} P2P_DEPLOY_INVALID */
  async set(name: string, value: string, by: string): Promise<StoredFacts> {
    await this.setAll([{ name, value }], by)
    return this.factsOf(name) as StoredFacts
  }

  /** Like {@link set}, in one transaction. The names must differ. */
  async setAll(values: readonly SecretValue[], by: string): Promise<void> {
    const changed = new Map<string, StoredSecret>()
    for (const { name, value } of values) {
      const problem = secretProblem(name, value)
      if (problem !== undefined) throw invalid(problem, name)
      if (this.isLatest(name, value)) continue
      const { versions = [] } = this.#secrets.get(name) ?? {}
      const version = this.nextVersion(name)
      const newest = { version, value, atMs: this.#needs.clock.wallMs(), by }
      changed.set(name, { lastVersion: version, versions: [newest, ...versions].slice(0, VERSIONS_MAX) })
    }
    if (changed.size === 0) return

    this.#requireRoom(changed)
    await this.#save([...changed])
    for (const [name, { lastVersion: version }] of changed)
      this.#needs.log.info('Secret updated', { name, version, by })
  }

  /** Forgets one value, so that the one before it is the latest again. */
  async withdraw(name: string, version: number): Promise<void> {
    const { lastVersion = 0, versions = [] } = this.#secrets.get(name) ?? {}
    await this.#save([[name, { lastVersion, versions: versions.filter((each) => each.version !== version) }]])
  }

  /** Whether a secret has been deleted although data may still depend on it. */
  isLost(name: string): boolean {
    const secret = this.#secrets.get(name)
    return secret?.versions.length === 0 && !secret.isWithData
  }

  /** Deletes a secret. @throws {DeployError} P2P_DEPLOY_SECRET_UNKNOWN */
  async delete(name: string, by: string, options: Pick<StoredSecret, 'isWithData'> = {}): Promise<void> {
    const { lastVersion = 0, versions = [] } = this.#secrets.get(name) ?? {}
    if (versions.length === 0) {
      throw new DeployError('P2P_DEPLOY_SECRET_UNKNOWN', `Secret ${name} not found`, { name })
    }
    await this.#save([[name, { lastVersion, versions: [], ...options }]])
    this.#needs.log.info('Secret deleted', { name, by })
  }

  #requireRoom(changed: ReadonlyMap<string, StoredSecret>): void {
    for (const measure of MEASURES) {
      const use = this.#useOf(measure)
      const growths = [...changed].map(([name, secret]) => ({ name, amount: this.#growthOf(name, secret)[measure] }))
      const used = growths.reduce((sum, { amount }) => sum + amount, use.used)
      if (!isNearlyFull({ ...use, used })) continue

      const projects = this.#needs.projects()
      const added = growths.map(({ name, amount }): Holding => [projectOf(folderOf(name), projects), amount])
      const refusal = limitRefusal(use, added, projects.members)
      if (refusal !== undefined) throw invalid(refusal, growths.find(({ amount }) => amount > 0)?.name ?? '')
    }
  }

  #useOf(measure: keyof SecretUse): LimitUse {
    return {
      limit: CLUSTER_LIMITS[measure],
      used: this.#folders.values().reduce((sum, folder) => sum + folder[measure], 0),
      holdings: () => {
        const projects = this.#needs.projects()
        return [...this.#folders].map(([name, folder]) => [projectOf(name, projects), folder[measure]])
      },
    }
  }

  #growthOf(name: string, { versions }: StoredSecret): SecretUse {
    const earlier = this.#secrets.get(name)?.versions ?? []
    return {
      secrets: Math.sign(versions.length) - Math.sign(earlier.length),
      secretValues: bytesOf(versions) - bytesOf(earlier),
    }
  }

  async #save(secrets: readonly (readonly [name: string, StoredSecret])[]): Promise<void> {
    await this.#needs.store.transact({
      operations: secrets.map(([name, secret]) => ({ type: 'put', key: PREFIX + name, value: jsonValue(secret) })),
    })
    for (const [name, secret] of secrets) this.#remember(name, secret)
  }

  #remember(name: string, secret: StoredSecret): void {
    const folder = this.#folders.get(folderOf(name)) ?? { secrets: 0, secretValues: 0, names: new Set<string>() }
    const growth = this.#growthOf(name, secret)
    for (const measure of MEASURES) folder[measure] += growth[measure]

    if (secret.versions.length > 0) folder.names.add(name)
    else folder.names.delete(name)
    if (folder.names.size > 0) this.#folders.set(folderOf(name), folder)
    else this.#folders.delete(folderOf(name))

    this.#digest ^= digestOf(this.factsOf(name))
    this.#secrets.set(name, secret)
    this.#digest ^= digestOf(this.factsOf(name))
  }
}

function folderOf(name: string): string {
  return name.slice(0, Math.max(0, name.indexOf('/')))
}

/** Only an admin can create a secret outside a folder, so those belong to no project's share. */
function projectOf(folder: string, projects: ProjectIndex): string | undefined {
  return folder === '' ? undefined : projects.of(folder)
}

function bytesOf(versions: StoredSecret['versions']): number {
  return versions.reduce((sum, { value }) => sum + Buffer.byteLength(value), 0)
}

function digestOf(facts: StoredFacts | undefined): bigint {
  return facts ? hash('sha256', JSON.stringify(facts), 'buffer').readBigUInt64BE() : 0n
}

function invalid(message: string, name: string): DeployError {
  return new DeployError('P2P_DEPLOY_INVALID', message, { name })
}

/** Returns why a secret cannot be stored, or undefined if it is valid. */
export function secretProblem(name: string, value: string): string | undefined {
  if (!SECRET_NAME.test(name))
    return `Invalid secret name "${name}": expected 1 to 128 letters, digits, "_", "-", "." or "/"`
  const bytes = Buffer.byteLength(value)
  return bytes > SECRET_BYTES_MAX ? `Secret ${name} is ${bytes} bytes; the limit is ${SECRET_BYTES_MAX}` : undefined
}
