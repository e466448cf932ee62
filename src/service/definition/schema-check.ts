import { RpcError } from '../../base/errors.ts'
import { keyOf, withDates } from './with-dates.ts'
import type { JsonSchema } from './descriptor.ts'
import type { Schema, SchemaIssue, SchemaResult } from '../sdk/schema.ts'

/** Maximum number of issues per error. A 1 MiB body can produce thousands. */
const ISSUES_MAX = 20

/** Names for positional parameters, in order; undefined when the schema has none. */
export function parameterNames(params: JsonSchema | undefined): readonly string[] | undefined {
  const properties = params?.type === 'object' ? params.properties : undefined
  return typeof properties === 'object' && properties !== null ? Object.keys(properties) : undefined
}

/**
 * Converts positional parameters to the object that a method takes.
 * @throws {RpcError} P2P_RPC_INVALID_PARAMS if they cannot be mapped to names
 */
export function namedParams(method: string, params: unknown, names: readonly string[] | undefined): unknown {
  if (params === undefined || params === null) return {}
  if (!Array.isArray(params)) return params
  if (!names) throw invalidParams(method, [{ message: 'expected named parameters: send an object' }])
  if (params.length > names.length) {
    throw invalidParams(method, [
      { message: `expected at most ${names.length} parameters (${names.join(', ')}), got ${params.length}` },
    ])
  }
  return Object.fromEntries(params.map((value, i) => [names[i] as string, value]))
}

/** Validates any value that a service sends or receives. JSON carries dates as strings, so a string is converted where the schema expects a `Date`. */
export function validated<Output>(
  schema: Schema<unknown, Output>,
  value: unknown,
): SchemaResult<Output> | Promise<SchemaResult<Output>> {
  const again = (result: SchemaResult<Output>): SchemaResult<Output> | Promise<SchemaResult<Output>> => {
    const converted = result.issues ? withDates(value, result.issues) : value
    return Object.is(converted, value) ? result : validated(schema, converted)
  }
  const result = schema['~standard'].validate(value)
  return result instanceof Promise ? result.then(again) : again(result)
}

/** @throws {RpcError} P2P_RPC_INVALID_PARAMS with the path of each issue */
export function parsedParams(method: string, result: SchemaResult<unknown>): unknown {
  if (!result.issues) return result.value
  throw invalidParams(method, result.issues)
}

/** @throws {RpcError} P2P_RPC_INVALID_RESULT with the path of each issue */
export function parsedResult(method: string, result: SchemaResult<unknown>): unknown {
  if (!result.issues) return result.value
  const issues = result.issues.slice(0, ISSUES_MAX).map(readableIssue)
  throw new RpcError('P2P_RPC_INVALID_RESULT', `Result of ${method} does not match its schema: ${summary(issues)}`, {
    method,
    issues,
  })
}

function invalidParams(method: string, found: readonly SchemaIssue[]): RpcError {
  const issues = found.slice(0, ISSUES_MAX).map(readableIssue)
  return new RpcError('P2P_RPC_INVALID_PARAMS', `${method}: ${summary(issues)}`, { method, issues })
}

interface ReadableIssue {
  /** Path such as `filters[0].name`; empty for the parameters as a whole. */
  path: string
  message: string
}

/** Zod's message for a missing value, which mentions JavaScript's `undefined`. */
const LEFT_OUT = /^Invalid input: (expected .+), received undefined$/

/** A string that is a valid date has been converted, so this one is not. */
const NO_DATE = /expected date, received string$/
const DATE_ADVICE = '$&. Send an ISO 8601 date, or a time with its zone, such as 2030-01-31T12:00:00Z'

export function readableIssue(issue: SchemaIssue): ReadableIssue {
  let path = ''
  for (const part of issue.path ?? []) {
    const key = keyOf(part)
    if (typeof key === 'number') path += `[${key}]`
    else path += path === '' ? String(key) : `.${String(key)}`
  }
  return { path, message: issue.message.replace(LEFT_OUT, 'is missing, $1').replace(NO_DATE, DATE_ADVICE) }
}

export function issuesText(issues: readonly SchemaIssue[]): string {
  return summary(issues.slice(0, ISSUES_MAX).map(readableIssue))
}

function summary(issues: readonly ReadableIssue[]): string {
  return issues.map(({ path, message }) => (path === '' ? message : `${path}: ${message}`)).join('; ')
}
