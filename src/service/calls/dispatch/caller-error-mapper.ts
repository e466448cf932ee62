import { type ErrorDetails, ERROR_CODES, type ErrorCode, messageOf, P2PError, RpcError } from '../../../base/errors.ts'
import type { NodeId } from '../../../base/cluster/identity.ts'
import type { Logger } from '../../../base/logging/log.ts'
import { isLoggedError, METHOD_FAILED } from '../../../base/logging/log-error.ts'
import { redactFields } from '../../../base/logging/log-redaction.ts'
import { jsonDetails } from '../../../rpc/index.ts'
import { permissionRemedy } from '../../definition/permission-remedy.ts'
import { SERVICE_ERROR } from '../../sdk/symbols.ts'
import type { Invocation } from '../invocation.ts'
import { STACK_DETAIL } from '../thrown-at.ts'

/** Formatting a stack costs more than a call, and few of a flood of failures are kept. */
const STACKS_PER_S_MAX = 100

/** An error about a call's own parameters or result, which a method in another language has found. It is not that of a nested call. */
export class OwnCallError extends RpcError {}

/**
 * Converts errors thrown by methods into errors for callers. A `ServiceError` is passed on. Any other error is replaced by a message that
 * refers to the log.
 */
export class CallerErrorMapper {
  readonly #log: Logger
  readonly #nodeId: NodeId
  readonly #reportsStacks: boolean
  #stacks = { second: 0, count: 0 }

  /** @param reportsStacks set in a service's process, whose node removes them */
  constructor(log: Logger, nodeId: NodeId, reportsStacks = false) {
    this.#reportsStacks = reportsStacks
    this.#log = log
    this.#nodeId = nodeId
  }

  /** Returns the error that the caller may see, and logs any hidden details. Never throws. */
  of(error: unknown, invocation: Invocation): P2PError {
    try {
      const mapped = this.#errorFor(error, invocation)
      return invocation.method.mask?.error(mapped) ?? mapped
    } catch (unreadable) {
      // Reading the thrown value threw another error.
      return this.#hiddenError(new Error(messageOf(unreadable)), invocation)
    }
  }

  #errorFor(error: unknown, invocation: Invocation): P2PError {
    const { method } = invocation
    if (isServiceError(error)) {
      const ownDetails = jsonDetails(error)
      const details = {
        method: method.name,
        ...ownDetails,
        reason: error.reason,
        ...this.#stackDetail(error, invocation),
      }
      return new RpcError('P2P_RPC_SERVICE_FAILED', error.message, details, { cause: error })
    }
    if (error instanceof P2PError) {
      const isRetained =
        method.forward || method.isBuiltin || PASSED_ON.has(error.code) || error instanceof OwnCallError
      if (isRetained) return error
      // An error from a nested call must not look like an error of this call.
      const message = `${method.name} failed because a nested call failed: ${error.message}`
      return new RpcError(
        'P2P_RPC_SERVICE_FAILED',
        message,
        { method: method.name, reason: error.code, cause: firstCause(error) },
        { cause: error },
      )
    }
    return this.#hiddenError(error, invocation)
  }

  #stackDetail(error: unknown, { startedMs }: Invocation): object | undefined {
    if (!this.#reportsStacks) return undefined

    const second = Math.floor(startedMs / 1_000)
    if (second > this.#stacks.second) this.#stacks = { second, count: 0 }
    if (this.#stacks.count++ >= STACKS_PER_S_MAX) return undefined

    const { error: logged } = redactFields({ error })
    return isLoggedError(logged) ? { [STACK_DETAIL]: logged.stack } : undefined
  }

  #hiddenError(error: unknown, { method, traceId, spanId }: Invocation): P2PError {
    const remedy = permissionRemedy(error)
    const log = method.mask?.logger(this.#log) ?? this.#log
    log.error(METHOD_FAILED, { method: method.name, traceId, spanId, error, ...(remedy && { remedy }) })
    const message = `${method.name} failed on node ${this.#nodeId}. For details, run: p2p logs --trace ${traceId}`
    return new RpcError(
      'P2P_RPC_SERVICE_FAILED',
      message,
      { method: method.name, node: this.#nodeId },
      { cause: error },
    )
  }
}

/**
 * Returns the code and details of the root cause in a chain of failed calls. Intermediate services pass the root cause on unchanged, so
 * `details.cause.reason` comes from the service that rejected the call.
 */
function firstCause({ code, details }: P2PError): ErrorDetails {
  const { reason, cause } = details
  const isPassedOn = typeof reason === 'string' && Object.hasOwn(ERROR_CODES, reason) && typeof cause === 'object'
  return isPassedOn && cause !== null ? (cause as ErrorDetails) : { ...details, code }
}

/** Errors that have the same meaning for every caller in a chain. */
const PASSED_ON: ReadonlySet<ErrorCode> = new Set([
  'P2P_RPC_CANCELLED',
  'P2P_RPC_DEADLINE_EXCEEDED',
  'P2P_RPC_TOO_MANY_HOPS',
])

interface ServiceErrorLike {
  message: string
  reason: string
  details: Record<string, unknown>
}

function isServiceError(error: unknown): error is ServiceErrorLike {
  return typeof error === 'object' && error !== null && SERVICE_ERROR in error
}
