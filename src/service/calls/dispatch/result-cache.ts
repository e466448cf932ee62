import { ANONYMOUS } from '../../../base/cluster/identity.ts'
import { canonicalJson } from '../../../base/json/canonical-json.ts'
import type { Clock } from '../../../base/time.ts'
import type { Call } from '../../../rpc/index.ts'

/**
 * Caches method results; implemented in `cache/`. It must never fail a call, so it computes the result if the cache is unavailable. Concurrent
 * callers with the same key share one computation.
 */
export interface ResultCache {
  /** @param compute must resolve to JSON; a rejection is not cached and reaches all waiting callers */
  getOrCompute(namespace: string, key: string, ttlMs: number, compute: () => Promise<unknown>): Promise<unknown>
}

export const RESULT_NAMESPACE = 'rpc'

/** Identifies the current generation of a service's cached results. New code, new settings, a restart or `forgetResults` starts a new epoch. */
export class ResultsEpoch {
  readonly #clock: Pick<Clock, 'wallMs'>
  #startedMs: number
  #count = 0

  constructor(clock: Pick<Clock, 'wallMs'>) {
    this.#clock = clock
    this.#startedMs = clock.wallMs()
  }

  get id(): string {
    return `${this.#startedMs}.${this.#count}`
  }

  renew(): void {
    this.#startedMs = this.#clock.wallMs()
    this.#count++
  }
}

/** Whom a method runs for. Its result may depend on the caller and on the subject. */
export type ResultOwner = Pick<Call, 'caller' | 'subject' | 'relayedBy'>

/** The owner of the results that everyone shares. Their method runs for this owner, so no user's identity can get into them. */
export const EVERYONE: ResultOwner = { caller: ANONYMOUS }

/**
 * Returns the cache key for a call. The key includes the node ID, because the same method may return different results on another node.
 * Omitted parameters are equivalent to `{}`. Nodes of 3.20, which may use the same Redis server, leave out the owner. Their keys
 * have `?` in place of `#`, so their results are never read.
 * @param method its name in the cluster, which differs in each project and environment
 * @param epoch see {@link ResultsEpoch}
 * @returns undefined if the parameters are not plain JSON or are nested too deeply, in which case the call is not cached
 */
export function resultKey(
  nodeId: string,
  method: string,
  epoch: string,
  { caller, subject }: ResultOwner,
  params: unknown,
): string | undefined {
  const json = canonicalJson(params ?? {})
  if (json === undefined) return undefined

  // The same owner with its fields in another order only misses the cache.
  const owner = JSON.stringify([caller, subject])
  return `${nodeId}/${method}@${epoch}#${digest(owner + json)}`
}

/** Loads `node:crypto` lazily, because it uses a megabyte of memory and few services cache results. */
function digest(json: string): string {
  return process.getBuiltinModule('node:crypto').hash('sha256', json, 'base64url')
}
