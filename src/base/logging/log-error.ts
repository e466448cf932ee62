/** The message with which the node logs an error that a method has thrown. The service survives it. */
export const METHOD_FAILED = 'Method failed'

/** An error as it appears in a log entry. */
export interface LoggedError {
  name: string
  message: string
  code?: string | number
  stack?: unknown
  cause?: unknown
  /** The nested errors of an `AggregateError`. */
  errors?: unknown
}

export function isLoggedError(value: unknown): value is LoggedError {
  return typeof value === 'object' && value !== null && 'name' in value && 'message' in value
}

/**
 * Returns the error's message together with the messages of its causes and nested errors. A message such as "fetch failed" explains nothing by
 * itself.
 */
export function loggedErrorText({ name, code, message, cause, errors }: LoggedError): string {
  const parts = Array.isArray(errors) ? errors.map(textOf).join('; ') : ''
  const messages = [code, message, parts, textOf(cause)].filter(Boolean)
  return messages.length > 0 ? messages.join(': ') : name
}

/** Any value can be thrown or used as a cause. */
function textOf(thrown: unknown): string {
  if (isLoggedError(thrown)) return loggedErrorText(thrown)
  return typeof thrown === 'string' ? thrown : (JSON.stringify(thrown) ?? '')
}
