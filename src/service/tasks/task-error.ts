import { messageOf, P2PError, RpcError } from '../../base/errors.ts'
import { isLoggedError, loggedErrorText } from '../../base/logging/log-error.ts'
import { redactFields } from '../../base/logging/log-redaction.ts'
import { cutText } from '../../base/text/cut-text.ts'
import { ServiceError } from '../sdk/service-error.ts'
import { SERVICE_ERROR } from '../sdk/symbols.ts'
import type { TaskError } from './attempt.ts'

export const ERROR_CHARACTERS_MAX = 2_000
export const ERROR_FRAMES_MAX = 10
const SERVICE_ERROR_NAME = 'ServiceError'

/** Describes a thrown value for a task's history, redacted as in the log. Never throws. */
export function taskErrorOf(thrown: unknown): TaskError {
  const { error } = redactFields({ error: thrown })
  if (!isLoggedError(error)) return { name: 'Error', message: cut(messageOf(error)) }

  const isServiceError = SERVICE_ERROR in Object(thrown)
  const code = isServiceError ? (thrown as ServiceError).reason : error.code
  const frames: unknown[] = Array.isArray(error.stack) ? error.stack : []
  return {
    name: isServiceError ? SERVICE_ERROR_NAME : cut(error.name),
    message: cut(loggedErrorText({ ...error, code: '' })),
    code: code === undefined ? undefined : cut(code),
    stack: frames.slice(0, ERROR_FRAMES_MAX).map(cut),
  }
}

/** Like {@link taskErrorOf}, with what a handler that catches the error may decide by. Never throws. */
export function stepErrorOf(thrown: unknown): TaskError {
  const described = taskErrorOf(thrown)
  const { error } = redactFields({ error: thrown })
  const ownMessage = isLoggedError(error) ? cut(error.message) : described.message
  const reason = thrown instanceof P2PError ? thrown.details['reason'] : undefined

  return {
    ...described,
    ...(ownMessage !== described.message && { ownMessage }),
    ...(typeof reason === 'string' && { reason: cut(reason) }),
  }
}

/** Describes the saved failure of a step that the handler has thrown on, and says why no retry helps. */
export function savedFailureOf(step: string, thrown: unknown): TaskError {
  const error = taskErrorOf(thrown)
  const advice = `Step "${step}" is not retried, because other steps ran after it had failed. To run it again, rename it and retry the task`
  return { ...error, message: `${cutText(error.message, ERROR_CHARACTERS_MAX - advice.length - 2)}. ${advice}` }
}

/** Recreates the error of a step whose failure is saved. Its class is lost, unless that is `ServiceError`. */
export function errorOfStep({ name, message, code, ownMessage = message, reason }: TaskError): Error {
  if (name === SERVICE_ERROR_NAME) return new ServiceError(code ?? '', ownMessage)

  const fields = { name, ...(code !== undefined && { code }), ...(reason !== undefined && { details: { reason } }) }
  return Object.assign(new Error(ownMessage), fields)
}

/** Returns the error for a mistake in a task's code, which no retry can fix. */
export function misuseError(message: string): RpcError {
  return new RpcError('P2P_TASK_INVALID', message)
}

function cut(value: unknown): string {
  return cutText(String(value), ERROR_CHARACTERS_MAX)
}
