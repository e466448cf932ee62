import { hash, timingSafeEqual } from 'node:crypto'
import { type ControlStore, jsonValue, parseJsonValue } from '../../base/store/control-store.ts'
import { DeployError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { shareLimit } from '../../base/services/fair-share.ts'
import { type KnownProjects, ProjectIndex } from '../../base/services/project-index.ts'
import type { Clock } from '../../base/time.ts'
import type { SecretFacts, SecretValue } from '../contract/secrets.ts'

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

/** Maximum number of secrets in one cluster. */
export const SECRETS_MAX = 1_024

/**
 * Maximum total size of all values, including earlier versions. This is a quarter of the vault's capacity; the vault also needs space for
 * certificates and revocations.
 */
export const SECRETS_BYTES_MAX = 64 * 1_024 * 1_024

const SHARED_LIMITS = [
  { capacity: SECRETS_MAX, unit: 'secrets', sizeOf: (secret?: StoredSecret) => (secret?.versions.length ? 1 : 0) },
  { capacity: SECRETS_BYTES_MAX, unit: 'bytes of secrets', sizeOf: bytesOf },
]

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
  readonly #store: ControlStore
  readonly #clock: Clock
  readonly #log: Logger
  readonly #projects: KnownProjects
  readonly #secrets = new Map<string, StoredSecret>()

  constructor({
    store,
    clock,
    log,
    zoneUsing = () => undefined,
    projects = () => ProjectIndex.EMPTY,
    isBackupCredential,
    configuredUseOf,
  }: SecretStoreNeeds) {
    this.clusterUseOf = (name) => {
      const zone = zoneUsing(name)
      if (zone !== undefined) return `the credential of the DNS zone ${zone}`
      return isBackupCredential?.(name) ? 'the credentials of backups' : configuredUseOf?.(name)
    }
    this.zoneUsing = zoneUsing
    this.#store = store
    this.#clock = clock
    this.#log = log
    this.#projects = projects
  }

  async load(): Promise<void> {
    for (const { key, value } of await this.#store.range(PREFIX)) {
      this.#secrets.set(key.slice(PREFIX.length), parseJsonValue(value) as StoredSecret)
    }
  }

  facts(): Omit<SecretFacts, 'usedBy'>[] {
    return [...this.#secrets]
      .flatMap(
        ([
          name,
          {
            versions: [newest],
          },
        ]) => (newest ? [{ name, version: newest.version, updatedAtMs: newest.atMs, by: newest.by }] : []),
      )
      .sort((a, b) => (a.name < b.name ? -1 : 1))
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
  async set(name: string, value: string, by: string): Promise<Omit<SecretFacts, 'usedBy'>> {
    await this.setAll([{ name, value }], by)
    return this.facts().find((facts) => facts.name === name) as Omit<SecretFacts, 'usedBy'>
  }

  /** Like {@link set}, in one transaction. The names must differ. */
  async setAll(values: readonly SecretValue[], by: string): Promise<void> {
    const changed = new Map<string, StoredSecret>()
    let count = this.facts().length
    let sum = this.#bytes()
    for (const { name, value } of values) {
      const problem = secretProblem(name, value)
      if (problem !== undefined) throw invalid(problem, name)
      if (this.isLatest(name, value)) continue
      const { versions = [] } = this.#secrets.get(name) ?? {}
      if (versions.length === 0 && ++count > SECRETS_MAX) {
        throw invalid(`The limit of ${SECRETS_MAX} secrets has been reached. Delete an unused secret`, name)
      }
      sum += Buffer.byteLength(value)
      if (sum > SECRETS_BYTES_MAX) {
        const message = `Secrets would total ${sum} bytes; the limit is ${SECRETS_BYTES_MAX}. Delete an unused secret`
        throw invalid(message, name)
      }
      const version = this.nextVersion(name)
      const newest = { version, value, atMs: this.#clock.wallMs(), by }
      changed.set(name, { lastVersion: version, versions: [newest, ...versions].slice(0, VERSIONS_MAX) })
    }
    if (changed.size === 0) return

    this.#requireFairShares(changed)
    await this.#save([...changed])
    for (const [name, { lastVersion: version }] of changed) this.#log.info('Secret updated', { name, version, by })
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
    this.#log.info('Secret deleted', { name, by })
  }

  /** Keeps one project from filling the store. Only an admin can create a secret without a prefix, so those are exempt. */
  #requireFairShares(changed: ReadonlyMap<string, StoredSecret>): void {
    const projects = this.#projects()
    const projectOf = (name: string): string => (name.includes('/') ? projects.of(name.replace(/\/.*/, '')) : '')
    const after = new Map([...this.#secrets, ...changed])

    for (const { capacity, unit, sizeOf } of SHARED_LIMITS) {
      const grown = [...changed].filter(([name, secret]) => sizeOf(secret) > sizeOf(this.#secrets.get(name)))
      const shares = new Map<string, number>()
      for (const [name, secret] of after)
        shares.set(projectOf(name), (shares.get(projectOf(name)) ?? 0) + sizeOf(secret))
      const used = shares.values().reduce((sum, share) => sum + share, 0)

      for (const [name] of grown) {
        const project = projectOf(name)
        const share = shares.get(project) ?? 0
        if (project === '' || share <= shareLimit(used, capacity)) continue
        const message = `${project} would have ${share} ${unit}, which is more than its share of the cluster's ${capacity}. Delete an unused secret: p2p secrets delete NAME`
        throw invalid(message, name)
      }
    }
  }

  #bytes(): number {
    return this.#secrets.values().reduce((sum, secret) => sum + bytesOf(secret), 0)
  }

  async #save(secrets: readonly (readonly [name: string, StoredSecret])[]): Promise<void> {
    await this.#store.transact({
      operations: secrets.map(([name, secret]) => ({ type: 'put', key: PREFIX + name, value: jsonValue(secret) })),
    })
    for (const [name, secret] of secrets) this.#secrets.set(name, secret)
  }
}

/** A stored secret never changes, and every write needs the sizes of all of them. */
const knownBytes = new WeakMap<StoredSecret, number>()

function bytesOf(secret?: StoredSecret): number {
  if (!secret) return 0
  const bytes = knownBytes.get(secret) ?? secret.versions.reduce((sum, { value }) => sum + Buffer.byteLength(value), 0)
  knownBytes.set(secret, bytes)
  return bytes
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
