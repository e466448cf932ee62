import { isServiceName } from '../../base/services/service-name.ts'
import { RpcError } from '../../base/errors.ts'
import type { MethodDescriptor } from './descriptor.ts'
import { describeSchema } from './describe-schema.ts'
import type { MethodOptions } from '../sdk/method.ts'
import { DELAY_MS_MAX, RETRY_LIMITS } from '../tasks/attempt.ts'

const TIMEOUT_MS = 30_000

/** The options that a service has written, and what its language adds. */
export type LoadedOptions = MethodOptions & Pick<MethodDescriptor, 'isUnmarked'>

/** Builds the published descriptor of a method from its options. */
export function describeMethod(service: string, name: string, options: LoadedOptions): MethodDescriptor {
  const undescribed: string[] = []
  const params = describeSchema(options.params, 'input', 'params', undescribed)
  const result = describeSchema(options.result, 'output', 'result', undescribed)
  const item = describeSchema(options.item, 'output', 'item', undescribed)
  const { callers, rate, concurrency, queue, formerNames = [] } = options
  const topics = [options.on ?? []].flat()
  return {
    service,
    name,
    description: options.description,
    ...(formerNames.length > 0 && { formerNames }),
    ...(topics.length > 0 && { topics }),
    isPublic: options.public ?? false,
    ...(options.isUnmarked && { isUnmarked: true }),
    ...(callers && { callers }),
    ...(params && { params }),
    ...(result && { result }),
    ...(options.stream && { isStream: true }),
    ...(item && { item }),
    ...(undescribed.length > 0 && { undescribed }),
    timeoutMs: options.timeoutMs ?? TIMEOUT_MS,
    ...(options.timeoutMs !== undefined && { hasOwnTimeout: true }),
    ...(options.idempotent && { isIdempotent: true }),
    cacheTtlMs: options.cacheTtlMs ?? 0,
    ...(options.sharedCache === true && { hasSharedCache: true }),
    ...(rate && { rate }),
    ...(options.retry && { retry: options.retry }),
    ...(concurrency !== undefined && { concurrency }),
    ...(queue !== undefined && { queue }),
    requiredRole: options.requiredRole ?? 'operator',
  }
}

/** Maximum number of methods that {@link undescribedValues} lists by name. */
const NAMED_MAX = 10

/** Returns a warning for each method whose parameters or result cannot be fully described to callers. */
export function undescribedValues(methods: readonly MethodDescriptor[]): string[] {
  const found = methods.flatMap(({ name, undescribed }) =>
    undescribed
      ? [
          `${name}: JSON Schema cannot represent ${undescribed.join(', ')}, so callers get no type information for those values`,
        ]
      : [],
  )
  const more = found.length - NAMED_MAX
  return more > 0 ? [...found.slice(0, NAMED_MAX), `the same applies to ${more} more methods`] : found
}

/**
 * Validates a method's options, because the compiler does not check services written in JavaScript.
 * @param method how to name the method in errors, such as `method lend of service library`
 * @throws {RpcError} P2P_SERVICE_LOAD_FAILED
 */
export function checkMethodOptions(method: string, options: MethodOptions): void {
  const { description, timeoutMs = 1, cacheTtlMs = 0, callers = [], concurrency = 1, queue = 0, rate } = options
  if (typeof description !== 'string') throw loadError(`${method} needs a description`)
  if (!(timeoutMs > 0)) throw loadError(`timeoutMs of ${method} must be greater than 0`)
  if (!(cacheTtlMs >= 0)) throw loadError(`cacheTtlMs of ${method} must not be negative`)
  checkSharedCache(method, options)
  checkRetry(method, options)
  if (!Array.isArray(callers) || !callers.every((name) => typeof name === 'string' && isServiceName(name))) {
    throw loadError(`the callers option of ${method} must be an array of service names`)
  }
  if (!(Number.isInteger(concurrency) && concurrency > 0)) {
    throw loadError(`concurrency of ${method} must be a positive integer`)
  }
  if (!(Number.isInteger(queue) && queue >= 0))
    throw loadError(`the queue option of ${method} must be a non-negative integer`)
  if (options.queue !== undefined && options.concurrency === undefined) {
    throw loadError(`the queue option of ${method} has no effect without concurrency`)
  }
  if (rate && !(rate.perMinute > 0 && rate.burst >= 1)) {
    throw loadError(`the rate option of ${method} needs a perMinute greater than 0 and a burst of at least 1`)
  }
  if (options.stream && options.result)
    throw loadError(`${method} is a streaming method: use the item option instead of the result option`)
  if (options.stream && cacheTtlMs > 0)
    throw loadError(`${method} is a streaming method, and streams cannot be cached: remove cacheTtlMs`)
  if (options.item && !options.stream) throw loadError(`${method} sets the item option, which requires stream: true`)
}

function checkSharedCache(method: string, { sharedCache = false, cacheTtlMs }: MethodOptions): void {
  if (typeof sharedCache !== 'boolean') throw loadError(`the sharedCache option of ${method} must be true or false`)
  if (sharedCache && !cacheTtlMs)
    throw loadError(`the sharedCache option of ${method} has no effect without cacheTtlMs`)
}

function checkRetry(method: string, { retry = {} }: MethodOptions): void {
  const { attempts = 1, delaysMs = [0], except = [''], ...others } = retry
  const isList = (list: unknown, isItem: (item: never) => boolean): boolean =>
    Array.isArray(list) && list.length > 0 && list.length <= RETRY_LIMITS.entries && (list as never[]).every(isItem)

  if (typeof retry !== 'object' || Object.keys(others).length > 0)
    throw loadError(`the retry option of ${method} must be an object with attempts, delaysMs or except`)
  if (!(Number.isInteger(attempts) && attempts >= 1 && attempts <= RETRY_LIMITS.attempts))
    throw loadError(`retry.attempts of ${method} must be a whole number from 1 to ${RETRY_LIMITS.attempts}`)
  if (!isList(delaysMs, (ms: unknown) => typeof ms === 'number' && ms >= 0 && ms <= DELAY_MS_MAX))
    throw loadError(`retry.delaysMs of ${method} must list 1 to ${RETRY_LIMITS.entries} pauses of up to 366 days`)
  if (!isList(except, (reason: unknown) => typeof reason === 'string'))
    throw loadError(`retry.except of ${method} must list 1 to ${RETRY_LIMITS.entries} reasons of a ServiceError`)
}

export function loadError(reason: string): RpcError {
  return new RpcError('P2P_SERVICE_LOAD_FAILED', reason)
}
