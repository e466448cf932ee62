import type { IncomingMessage } from 'node:http'
import { text } from 'node:stream/consumers'
import { withDeadline } from '../../base/time.ts'
import { createLineReader } from '../../platform/os/index.ts'
import { type Endpoint, localEndpoint, remoteEndpoint, type TlsFiles } from './endpoint.ts'
import { connectionFailure, EtcdError, type Failure, type EtcdFailureKind, responseFailure } from './failure.ts'
import type { EtcdNeeds } from './needs.ts'

const REQUEST_MS = 5_000

/** Failures that another endpoint may not have. */
const OF_ENDPOINT: ReadonlySet<EtcdFailureKind> = new Set(['unreachable', 'no-quorum', 'misconfigured', 'other'])

/** The member that this node runs, or an external cluster. */
export type EtcdAddress = { directory: string } | ({ endpoints: readonly string[] } & TlsFiles)

export interface EtcdCallOptions {
  /** Whether the request may be sent to another endpoint after it may have had an effect. */
  isRepeatable?: boolean
  /** Whether a member can respond without a quorum. */
  isLocal?: boolean
  /** Limit for all attempts together. Defaults to 5 s. */
  timeoutMs?: number
  signal?: AbortSignal | undefined
}

/** A client for etcd's HTTP/JSON interface. Endpoints are tried in turn, starting with the last one that worked. */
export interface EtcdClient {
  readonly isExternal: boolean
  /**
   * @param method a path under `/v3/`, such as `kv/range`
   * @throws {EtcdError} or the signal's reason
   */
  call<T>(method: string, body: object, options?: EtcdCallOptions): Promise<T>
  /** Yields the results of a streaming method until the signal aborts or the connection closes. @throws {EtcdError} */
  stream<T>(method: string, body: object, signal: AbortSignal): AsyncIterable<T>
  /** Returns the metrics page in the Prometheus text format. @throws {EtcdError} */
  metrics(): Promise<string>
  /** Checks that the process responds. This needs no quorum, disk or database lock, unlike `maintenance/status`. @throws {EtcdError} */
  ping(timeoutMs: number, signal: AbortSignal): Promise<void>
  /** Closes all connections. */
  close(): void
}

/** Creates a client. It opens no connection until it is used. */
export function createEtcdClient(needs: Pick<EtcdNeeds, 'files' | 'clock'>, address: EtcdAddress): EtcdClient {
  return new JsonClient(needs, address)
}

class JsonClient implements EtcdClient {
  readonly isExternal: boolean
  readonly #clock: EtcdNeeds['clock']
  readonly #endpoints: readonly Endpoint[]
  #preferred = 0

  constructor({ files, clock }: Pick<EtcdNeeds, 'files' | 'clock'>, address: EtcdAddress) {
    this.#clock = clock
    this.isExternal = 'endpoints' in address
    this.#endpoints =
      'endpoints' in address
        ? address.endpoints.map((url) => remoteEndpoint(files, url, address))
        : [localEndpoint(address.directory)]
  }

  call<T>(method: string, body: object, options: EtcdCallOptions = {}): Promise<T> {
    return this.#request(
      `/v3/${method}`,
      JSON.stringify(body),
      options,
      async (response) => resultOf(await text(response), this.isExternal) as T,
    )
  }

  async *stream<T>(method: string, body: object, signal: AbortSignal): AsyncGenerator<T, void, undefined> {
    const options = { isRepeatable: true, signal }
    const input = await this.#request(`/v3/${method}`, JSON.stringify(body), options, async (response) => response)
    try {
      for await (const line of createLineReader({ input, signal }))
        if (line !== '') yield resultOf(line, this.isExternal) as T
    } finally {
      input.destroy()
    }
  }

  metrics(): Promise<string> {
    return this.#request('/metrics', undefined, { isRepeatable: true, isLocal: true, timeoutMs: 2_000 }, text)
  }

  async ping(timeoutMs: number, signal: AbortSignal): Promise<void> {
    await this.#request('/version', undefined, { isLocal: true, timeoutMs, signal }, text)
  }

  close(): void {
    for (const endpoint of this.#endpoints) endpoint.destroy()
  }

  async #request<T>(
    path: string,
    body: string | undefined,
    { isRepeatable = false, isLocal = false, timeoutMs = REQUEST_MS, signal }: EtcdCallOptions,
    read: (response: IncomingMessage) => Promise<T>,
  ): Promise<T> {
    const count = this.#endpoints.length
    const first = this.#preferred
    const deadlineMs = this.#clock.nowMs() + timeoutMs
    const reasons: string[] = []
    for (let tried = 1; ; tried++) {
      const index = (first + tried - 1) % count
      const endpoint = this.#endpoints[index] as Endpoint
      // A frozen endpoint must not use up the time of a request that could go elsewhere.
      const shareMs = isRepeatable && tried < count ? timeoutMs / 2 : timeoutMs
      const limitMs = Math.min(shareMs, deadlineMs - this.#clock.nowMs())
      const late = (): Error => new Error(`no response within ${Math.round(limitMs / 100) / 10} s`)
      let isSent = false
      let failure: Failure
      try {
        return await withDeadline(this.#clock, limitMs, { signal, late }, async (attempt) => {
          const onSent = (): void => void (isSent = true)
          const response = await endpoint.send(path, body, { needsLeader: !isLocal, signal: attempt, onSent })
          if (response.statusCode === 200) return read(response)
          throw errorFrom(response.statusCode ?? 0, await text(response), this.isExternal)
        })
      } catch (error) {
        signal?.throwIfAborted()
        failure = error instanceof EtcdError ? error.failure : connectionFailure(error, isSent)
      }
      reasons.push(`${endpoint.label}: ${failure.reason}`)
      const isOfEndpoint = OF_ENDPOINT.has(failure.kind)
      if (isOfEndpoint && this.#preferred === index) this.#preferred = (index + 1) % count
      const mayGoOn = isOfEndpoint && (failure.isRejected || isRepeatable) && this.#clock.nowMs() < deadlineMs
      if (!mayGoOn || tried === count) throw new EtcdError(`etcd request failed at ${reasons.join('; at ')}`, failure)
    }
  }
}

/** Parses a response. Streaming methods, which include lease renewal, wrap each message in `result` or `error`. */
function resultOf(json: string, isExternal: boolean): unknown {
  const parsed = JSON.parse(json) as { result?: unknown; error?: unknown }
  if (parsed.error !== undefined) throw errorFrom(200, json, isExternal)
  return parsed.result ?? parsed
}

function errorFrom(status: number, body: string, isExternal: boolean): EtcdError {
  const failure = responseFailure(status, body, isExternal)
  return new EtcdError(`etcd request failed: ${failure.reason}`, failure)
}
