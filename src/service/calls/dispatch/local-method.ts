import type { SecretMask } from '../../../base/secrets/secret-mask.ts'
import type { CallerTracker } from './caller-tracker.ts'
import type { MethodDescriptor } from '../../definition/descriptor.ts'
import type { Reply } from '../../../rpc/index.ts'
import type { MethodStats } from './method-stats.ts'
import type { MethodCall } from '../../sdk/method.ts'
import type { ResultsEpoch } from './result-cache.ts'
import type { Schema } from '../../sdk/schema.ts'
import type { ServiceRuntime } from '../../sdk/service-runtime.ts'

/** A callable method of a running service on this node, with everything that a call needs. */
export type LocalMethod = OwnMethod | ForwardedMethod

interface MethodFacts {
  /** Full name of the method, as `service/method`. */
  readonly name: string
  readonly descriptor: MethodDescriptor
  readonly results: ResultsEpoch
  readonly runtime: ServiceRuntime
  /** Whether the method is built in. If so, its error codes reach the caller unchanged. */
  readonly isBuiltin: boolean
  readonly params: Schema | undefined
  readonly result: Schema | undefined
  /** Schema of each item of a stream. */
  readonly item?: Schema | undefined
  /** Names of positional parameters, in order. */
  readonly parameterNames: readonly string[] | undefined
  readonly stats: MethodStats
  /** Masks the errors of an `inline` service. The errors of other kinds are masked when they arrive from the service's process. */
  readonly mask?: SecretMask | undefined
  /** Records who calls the method. Set only for methods that an update of the service could remove. */
  callers?: CallerTracker
}

/** A method that runs in this process. */
export interface OwnMethod extends MethodFacts {
  readonly invoke: (params: unknown, call: MethodCall) => unknown
  readonly forward?: undefined
  readonly isAwaited?: undefined
}

/**
 * A method that runs in the service's own process, which validates parameters and results. Parameters, results and errors are forwarded
 * unchanged, and `RawJson` stays unparsed.
 */
export interface ForwardedMethod extends MethodFacts {
  /** @throws {RpcError} if no instance can accept the call */
  readonly forward: (params: unknown, call: MethodCall, reply: Reply) => void
  /** Whether a call would have to wait because the service is being replaced by an update. */
  readonly isAwaited?: () => boolean
  readonly invoke?: undefined
}
