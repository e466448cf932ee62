import { type ControlStore, jsonValue, type StoreWrite, parseJsonValue } from '../../base/store/control-store.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { JobExit } from '../contract/deployment.ts'
import { transactSteps } from '../../base/store/transact-steps.ts'
import type { SignedPlan } from '../signed-plan.ts'
import type { ReplicaMark } from '../../databases/contract/replica-mark.ts'
import { largeJsonWrites, readLargeJson } from '../large-json.ts'

/** One version of a secret. Services on the same node may use different versions during an update or after a rollback. */
export interface SecretVersion {
  name: string
  version: number
}

/** A secret as stored in the vault. */
interface StoredSecret {
  version: number
  value: string
}

/** The last run of a job on this node. `exit` is a human-readable exit reason. */
export interface LocalJobRun extends JobExit {
  id: string
  state: 'running' | 'succeeded' | 'failed'
}

const PLAN = 'agent/plan'
const SECRETS = 'agent/secrets/'
const ARTIFACTS = 'agent/artifacts/'
const RUNS = 'agent/run/'
const ARRIVED = 'agent/arrived/'
const REPLICAS = 'agent/replica/'
const UPLOADS = 'agent/upload/'

/**
 * The state a node needs to operate without a coordinator: its plan, its secrets and the artifacts that each service last used. The state is
 * held in memory and in the node's encrypted vault. A change is durable once its promise resolves.
 */
export class AgentState {
  readonly #store: ControlStore
  #plan: SignedPlan | undefined
  /** By {@link idOf}. */
  readonly #secrets = new Map<string, string>()
  readonly #artifacts = new Map<string, ArtifactDigest[]>()
  readonly #runs = new Map<string, LocalJobRun>()
  readonly #arrived = new Map<string, string>()
  readonly #replicas = new Map<string, ReplicaMark>()
  /** By bucket, and then by object, oldest first. */
  readonly #uploads = new Map<string, Map<string, number>>()

  constructor(store: ControlStore) {
    this.#store = store
  }

  async load(): Promise<void> {
    this.#plan = await readLargeJson<SignedPlan>(this.#store, PLAN)
    for (const [id, { value }] of await this.#entries<StoredSecret>(SECRETS)) this.#secrets.set(id, value)
    for (const [name, digests] of await this.#entries<ArtifactDigest[]>(ARTIFACTS)) this.#artifacts.set(name, digests)
    for (const [name, run] of await this.#entries<LocalJobRun>(RUNS)) this.#runs.set(name, run)
    for (const [name, move] of await this.#entries<string>(ARRIVED)) this.#arrived.set(name, move)
    for (const [name, mark] of await this.#entries<ReplicaMark>(REPLICAS)) this.#replicas.set(name, mark)

    const uploads = await this.#entries<number>(UPLOADS)
    for (const [name, completedMs] of uploads.sort(([, a], [, b]) => a - b)) {
      const [service = '', object = ''] = name.split('/')
      this.#uploadsOf(service).set(object, completedMs)
    }
  }

  get plan(): SignedPlan | undefined {
    return this.#plan
  }

  /** Stores a new plan. @param secrets the secrets that the plan needs; all others are deleted */
  async savePlan(plan: SignedPlan, secrets: readonly SecretVersion[]): Promise<void> {
    const operations = await largeJsonWrites(this.#store, PLAN, plan)
    const needed = new Set(secrets.map(idOf))
    const gone = [...this.#secrets.keys()].filter((id) => !needed.has(id))
    await transactSteps(this.#store, [
      { operations, onDurable: () => (this.#plan = plan) },
      ...gone.map((id) => ({
        operations: [{ type: 'delete' as const, key: keyOf(SECRETS, id) }],
        onDurable: () => this.#secrets.delete(id),
      })),
    ])
  }

  secret(requested: SecretVersion): string | undefined {
    return this.#secrets.get(idOf(requested))
  }

  async saveSecret(secret: SecretVersion, value: string): Promise<void> {
    const id = idOf(secret)
    const retained: StoredSecret = { version: secret.version, value }
    await this.#commit({ type: 'put', key: keyOf(SECRETS, id), value: jsonValue(retained) })
    this.#secrets.set(id, value)
  }

  /** Returns each service's current artifact and, for rollbacks, its previous artifact. */
  artifacts(): ReadonlyMap<string, readonly ArtifactDigest[]> {
    return this.#artifacts
  }

  /** Records the artifact that a service uses. @returns whether anything changed */
  async setArtifact(service: string, digest: ArtifactDigest): Promise<boolean> {
    const current = this.#artifacts.get(service) ?? []
    if (current[0] === digest) return false
    const digests = [digest, ...current.filter((other) => other !== digest)].slice(0, 2)
    await this.#commit({ type: 'put', key: keyOf(ARTIFACTS, service), value: jsonValue(digests) })
    this.#artifacts.set(service, digests)
    return true
  }

  run(service: string): LocalJobRun | undefined {
    return this.#runs.get(service)
  }

  async saveRun(service: string, run: LocalJobRun): Promise<void> {
    await this.#commit({ type: 'put', key: keyOf(RUNS, service), value: jsonValue(run) })
    this.#runs.set(service, run)
  }

  /** Returns the ID of the last move that brought the service's data to this node. */
  arrived(service: string): string | undefined {
    return this.#arrived.get(service)
  }

  async saveArrived(service: string, move: string): Promise<void> {
    await this.#commit({ type: 'put', key: keyOf(ARRIVED, service), value: jsonValue(move) })
    this.#arrived.set(service, move)
  }

  replicaMark(service: string): ReplicaMark | undefined {
    return this.#replicas.get(service)
  }

  async saveReplicaMark(service: string, mark: ReplicaMark): Promise<void> {
    await this.#commit({ type: 'put', key: keyOf(REPLICAS, service), value: jsonValue(mark) })
    this.#replicas.set(service, mark)
  }

  /** Returns when the latest multipart uploads of a bucket were completed, by the ID of their object. */
  uploadTimes(service: string): ReadonlyMap<string, number> {
    return this.#uploads.get(service) ?? new Map()
  }

  /** @param countMax beyond this many uploads, the oldest one is forgotten */
  async saveUploadTime(service: string, object: string, completedMs: number, countMax: number): Promise<void> {
    const uploads = this.#uploadsOf(service)
    uploads.delete(object)
    uploads.set(object, completedMs)

    const operations: StoreWrite[] = [{ type: 'put', key: uploadKeyOf(service, object), value: jsonValue(completedMs) }]
    const [oldest = ''] = uploads.keys()
    if (uploads.size > countMax && uploads.delete(oldest))
      operations.push({ type: 'delete', key: uploadKeyOf(service, oldest) })
    await this.#commit(...operations)
  }

  #uploadsOf(service: string): Map<string, number> {
    const uploads = this.#uploads.get(service) ?? new Map<string, number>()
    this.#uploads.set(service, uploads)
    return uploads
  }

  /** Deletes the stored state of a service, except for its mark, which stays with its data. */
  async forget(service: string): Promise<void> {
    await this.#commit(
      { type: 'delete', key: keyOf(ARTIFACTS, service) },
      { type: 'delete', key: keyOf(RUNS, service) },
      { type: 'delete', key: keyOf(ARRIVED, service) },
    )
    this.#artifacts.delete(service)
    this.#runs.delete(service)
    this.#arrived.delete(service)

    const uploads = [...this.uploadTimes(service).keys()].map((object) => ({
      operations: [{ type: 'delete' as const, key: uploadKeyOf(service, object) }],
      onDurable: () => this.#uploads.get(service)?.delete(object),
    }))
    if (uploads.length > 0) await transactSteps(this.#store, uploads)
  }

  async #entries<T>(prefix: string): Promise<[name: string, value: T][]> {
    const entries = await this.#store.range(prefix)
    return entries.map(({ key, value }) => [decodeURIComponent(key.slice(prefix.length)), parseJsonValue(value) as T])
  }

  async #commit(...operations: StoreWrite[]): Promise<void> {
    await this.#store.transact({ operations })
  }
}

/** Returns the ID of a secret version. Secret names never contain `@`. */
function idOf({ name, version }: SecretVersion): string {
  return `${name}@${version}`
}

function uploadKeyOf(service: string, object: string): string {
  return keyOf(UPLOADS, `${service}/${object}`)
}

/** Returns the name of the vault entry for a secret. The secret's name may contain a `/`. */
function keyOf(prefix: string, name: string): string {
  return prefix + encodeURIComponent(name)
}
