import type { DurationHistogram } from '../../base/duration-histogram.ts'
import type { Principal, UserRole } from '../../base/cluster/identity.ts'
import type { CallRequest, CallTarget } from '../../rpc/index.ts'
import type { RetryPolicy } from '../sdk/task.ts'

/** A validation error in a service's configuration. */
export interface ServiceConfigIssue {
  /** Path of the value, such as `config.prices[0].currency`. */
  key: string
  message: string
}

/** JSON Schema, draft 2020-12. */
export type JsonSchema = Readonly<Record<string, unknown>>

/** Describes one callable method to the cluster. Every call is checked against this descriptor. */
export interface MethodDescriptor {
  service: string
  name: string
  description: string
  /** Earlier names of the method, under which calls and tasks still reach it. */
  formerNames?: readonly string[]
  /** The topics, or topic prefixes, whose events the method handles. */
  topics?: readonly string[]
  /** Whether users and all services may call the method. If false, only its own project may. `isPublicIn` has the exceptions. */
  isPublic: boolean
  /** Set for a Python method without the option `public`. In a project, only its services and operators may call it. Outside projects, it is public. */
  isUnmarked?: boolean
  /** If set, only these services may call the method. Users may not call it. */
  callers?: readonly string[]
  /** Schema of `params`. If undefined, any value is accepted. */
  params?: JsonSchema
  result?: JsonSchema
  /** Whether the method returns a stream. `item` is the schema of each item. */
  isStream?: boolean
  item?: JsonSchema
  /** Parts of the schemas that JSON Schema cannot represent, such as `params.price (bigint)`. Callers get no type information for them. */
  undescribed?: readonly string[]
  /** Maximum run time; for a stream, maximum time between two items. A caller's earlier deadline wins. */
  timeoutMs: number
  /** Whether `timeoutMs` was set explicitly. */
  hasOwnTimeout?: boolean
  /** Whether the method is safe to run twice. If so, a call that fails in transit is retried. */
  isIdempotent?: boolean
  retry?: RetryPolicy
  /** Rate limit per caller. */
  rate?: { perMinute: number; burst: number }
  /** Maximum number of concurrent calls. `queue` limits the number of waiting calls. */
  concurrency?: number
  queue?: number
  /** How long a result is cached for the same parameters, subject and caller; 0 disables caching. */
  cacheTtlMs: number
  /** Whether all subjects and callers share the cached results. */
  hasSharedCache?: boolean
  /** Minimum role that a user needs to call the method. */
  requiredRole: UserRole
}

/** What can be learnt from a service's code without starting it. */
export interface ServiceContract {
  methods: readonly MethodDescriptor[]
  /** Validation errors in the configuration; undefined if the service has no configuration schema. */
  configIssues?: readonly ServiceConfigIssue[]
}

export type ServiceStatus = 'initializing' | 'running' | 'stopping' | 'stopped' | 'error'

/** One service on this node. */
export interface ServiceDescription {
  name: string
  version: string
  description: string
  status: ServiceStatus
  /** Human-readable reason why the status is `error` or the service is restarting. */
  failure?: string
  /** Health reported by the service; absent unless it is running. */
  health?: 'healthy' | 'failing'
  /** Human-readable reason why the health is `failing`. */
  healthReason?: string
  isBuiltin: boolean
  isOfPreview?: boolean
  methods: MethodDescriptor[]
  startedAtMs: number | undefined
}

/** The services of this node, for the HTTP API. */
export interface ServiceDirectory {
  list(): ServiceDescription[]
  get(name: string): ServiceDescription | undefined
}

/** Runs calls on this node or on another node. */
export interface Caller {
  /**
   * @returns the result; for a streaming method, an AsyncIterable that must be read to the end or closed with `return`
   * @throws {RpcError} with a code that identifies the failure
   */
  call(method: string, params: unknown, context: CallRequest, target?: CallTarget): Promise<unknown>
}

/** Counts and durations of one method since its service started. */
export interface MethodMetrics {
  service: string
  method: string
  /** Number of completed calls, including failures. A call that is rejected because of denied access or invalid parameters counts as a failure. */
  calls: number
  errors: number
  /** Those of the errors with which `rate` or `concurrency` has refused a call. */
  throttled?: number
  inFlight: number
  durationMsTotal: number
  /** Non-cumulative histogram of call durations. The last bucket's `upToMs` is Infinity. */
  durations: readonly { upToMs: number; count: number }[]
  /** The same durations, for percentiles. */
  fineDurations?: DurationHistogram
}

/** Metrics that a service records itself. The number of names is bounded. */
export interface ServiceMetricsSnapshot {
  counters: Record<string, number>
  gauges: Record<string, number>
  timers: Record<string, { count: number; avg_ms: number; min_ms: number; max_ms: number }>
}

/** Source of the data for `/metrics`. */
export interface ServiceMetricsSource {
  methodMetrics(): MethodMetrics[]
  /** Returns metrics by service name, for running services only. */
  serviceMetrics(): ReadonlyMap<string, ServiceMetricsSnapshot>
}

/** The caller and target of a `POST /rpc` request. */
export interface RpcRequest extends CallRequest {
  target?: CallTarget
  /** Whether a stream is returned item by item in `lines`. Otherwise its items are collected into one response. */
  acceptsStream?: boolean
  /** Set if the caller's rights differ between services. Returns the caller of one call, or throws to refuse it. */
  callerOf?: ((method: string, params: unknown) => Principal) | undefined
}

/** `body` is JSON, or undefined (status 204) if the request contained only notifications. */
export interface RpcResult {
  status: number
  body: string | undefined
  /** Set instead of `body` for a stream, with one JSON value per line (application/x-ndjson). Read it to the end or call `return`. */
  lines?: AsyncIterable<string>
}

/** JSON-RPC 2.0 handler for `POST /rpc`. Never throws on invalid input. */
export interface RpcEndpoint {
  handleRpc(body: Uint8Array, request: RpcRequest): Promise<RpcResult>
}
