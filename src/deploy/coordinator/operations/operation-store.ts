import { type ControlStore, jsonValue, type StoreWrite, parseJsonValue } from '../../../base/store/control-store.ts'
import type { NodeId } from '../../../base/cluster/identity.ts'
import { SerialQueue } from '../../../base/async/serial-queue.ts'
import type { ArtifactDigest } from '../../../bundles/contract/artifact.ts'
import type { OperationKind } from '../../contract/operation.ts'
import { hasEnded, type Step, stepsOf, type StoredOperation } from './operation.ts'
import { fromStoredRequest, toStoredRequest } from './stored-rights.ts'
import type { DeployRequest } from '../../contract/deployment.ts'

const PREFIX = 'deploy/operation/'
/** These kinds have their own prefixes. 3.20 updates an operation only there, so a duplicate under another key would become stale. */
const OWN_PREFIXES: Partial<Record<OperationKind, string>> = {
  'cluster-upgrade': 'deploy/operation-v2/',
  backup: 'deploy/operation-v2/',
  variables: 'deploy/operation-v3/',
}
/** `keptMax` operations are kept of each kind and target, so that a slow client still finds its result. */
const CHANGES = { firstId: 1, keptMax: 3 }
/** Backups have their own IDs and limits, because they are frequent enough to displace the changes. */
const BACKGROUND = { firstId: 10_000_001, keptMax: 8 }
/** Bounds the operations of services and projects that no longer exist. */
const TOTAL_MAX = 500
/** One transaction deletes at most this many. */
const EXPIRED_MAX = 16

/** The operations, held in the control store and in memory. */
export class OperationStore {
  readonly #store: ControlStore
  readonly #changes = new Map<number, StoredOperation>()
  readonly #background = new Map<number, StoredOperation>()
  readonly #additions = new SerialQueue()

  constructor(store: ControlStore) {
    this.#store = store
  }

  async load(): Promise<void> {
    // If two operations have the same ID, the one under the later prefix counts.
    const prefixes = [...new Set(Object.values(OWN_PREFIXES).toReversed()), PREFIX]
    const entries = (await Promise.all(prefixes.map((prefix) => this.#store.range(prefix)))).flat()
    const operations = entries.map(({ value }) => parseJsonValue(value) as StoredOperation)
    for (const operation of operations.sort((a, b) => a.id - b.id))
      this.remember(withRequests(operation, fromStoredRequest))
  }

  /** Lists the changes, oldest first. */
  all(): StoredOperation[] {
    return [...this.#changes.values()]
  }

  running(): StoredOperation[] {
    return this.all().filter(({ state }) => state === 'running')
  }

  /** Lists the operations of the kind `backup`, oldest first. */
  background(): StoredOperation[] {
    return [...this.#background.values()]
  }

  runningInBackground(): StoredOperation[] {
    return this.background().filter(({ state }) => state === 'running')
  }

  get(id: number): StoredOperation | undefined {
    return this.#mapOf(id).get(id)
  }

  /** Stores a new operation together with other writes, and drops the oldest of its kind. */
  add(fields: Omit<StoredOperation, 'id'>, writes: readonly StoreWrite[]): Promise<StoredOperation> {
    return this.#additions.run(() => this.#add(fields, writes))
  }

  async #add(fields: Omit<StoredOperation, 'id'>, writes: readonly StoreWrite[]): Promise<StoredOperation> {
    const { firstId, keptMax } = fields.kind === 'backup' ? BACKGROUND : CHANGES
    const all = [...this.#mapOf(firstId).values()]
    const operation = { ...fields, id: (all.at(-1)?.id ?? firstId - 1) + 1 }
    const isSameKind = (other: StoredOperation): boolean =>
      (['kind', 'scope', 'subject', 'service'] as const).every((key) => other[key] === fields[key])
    const ended = all.filter(({ state }) => state !== 'running')
    const expired = [
      ...new Set([...ended.filter(isSameKind).slice(0, 1 - keptMax), ...ended.slice(0, 1 - TOTAL_MAX)]),
    ].slice(0, EXPIRED_MAX)
    const deletes = expired.map((each): StoreWrite => ({ type: 'delete', key: keyOf(each) }))
    await this.#store.transact({ operations: [putOf(operation), ...deletes, ...writes] })
    for (const { id } of expired) this.#mapOf(id).delete(id)
    this.remember(operation)
    return operation
  }

  /** Changes an operation in memory only. */
  remember(operation: StoredOperation): void {
    this.#mapOf(operation.id).set(operation.id, operation)
  }

  /** Changes an operation in the store only. */
  async write(operation: StoredOperation): Promise<void> {
    await this.#store.transact({ operations: [putOf(operation)] })
  }

  /** Returns the bundles of the rollouts that have yet to start. */
  waitingBundles(): ArtifactDigest[] {
    return this.#pendingDeploys().flatMap(({ request }) => request?.artifact ?? [])
  }

  /** Returns the bundles that each node should fetch while their steps wait. */
  upcomingBundles(): Map<NodeId, ArtifactDigest[]> {
    const bundles = new Map<NodeId, ArtifactDigest[]>()
    for (const { request, prefetchOn = [] } of this.#pendingDeploys()) {
      if (request?.artifact === undefined) continue
      for (const nodeId of prefetchOn) bundles.set(nodeId, [...(bundles.get(nodeId) ?? []), request.artifact])
    }
    return bundles
  }

  #mapOf(id: number): Map<number, StoredOperation> {
    return id < BACKGROUND.firstId ? this.#changes : this.#background
  }

  #pendingDeploys(): Step<'deploy'>[] {
    return this.running().flatMap((operation) => stepsOf(operation, 'deploy').filter((step) => !hasEnded(step)))
  }
}

function keyOf({ id, kind }: StoredOperation): string {
  return (OWN_PREFIXES[kind] ?? PREFIX) + String(id).padStart(10, '0')
}

function putOf(operation: StoredOperation): StoreWrite {
  // A request may be large, and its step no longer needs it.
  const steps = operation.steps.map((step) =>
    step.action === 'deploy' && hasEnded(step) ? { ...step, request: undefined } : step,
  )
  return {
    type: 'put',
    key: keyOf(operation),
    value: jsonValue(withRequests({ ...operation, steps }, toStoredRequest)),
  }
}

function withRequests(operation: StoredOperation, convert: (request: DeployRequest) => DeployRequest): StoredOperation {
  const steps = operation.steps.map((step) =>
    step.action === 'deploy'
      ? {
          ...step,
          ...(step.request && { request: convert(step.request) }),
          ...(step.back && { back: convert(step.back) }),
        }
      : step,
  )
  return { ...operation, steps }
}
