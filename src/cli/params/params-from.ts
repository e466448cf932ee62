import type { ApiJsonSchema, ApiMethodDetails } from '../../api/types.ts'
import { didYouMean } from '../../base/text/did-you-mean.ts'
import { usageError } from '../../base/errors.ts'
import { convert } from './convert.ts'

/**
 * Parses `name=value` arguments into call parameters, typed by the method's schema. A repeated name becomes an array if the schema allows it.
 * @throws {CliError} P2P_CLI_USAGE if a parameter is unknown, missing or of the wrong type
 */
export function paramsFrom(
  method: string,
  { params: schema }: ApiMethodDetails,
  texts: readonly string[],
): Record<string, unknown> {
  const properties = schema?.properties ?? {}
  const provided = new Map<string, string[]>()
  for (const text of texts) {
    const at = text.indexOf('=')
    if (at < 1) throw usageError(`Invalid parameter "${text}": expected name=value`)
    const name = text.slice(0, at)
    if (!Object.hasOwn(properties, name)) refuseUnknown(method, name, schema)
    provided.set(name, [...(provided.get(name) ?? []), text.slice(at + 1)])
  }
  const missing = (schema?.required ?? []).filter(
    (name) => !provided.has(name) && properties[name]?.default === undefined,
  )
  if (missing.length > 0) {
    throw usageError(`${method} requires ${missing.join(', ')}. List its parameters with "p2p call ${method} --help"`)
  }
  return Object.fromEntries(
    [...provided].map(([name, values]) => [name, convert(name, values, properties[name] ?? {})]),
  )
}

function refuseUnknown(method: string, name: string, schema: ApiJsonSchema | null): void {
  // If the schema is missing or allows any name, leave validation to the method.
  if (schema === null || schema.properties === undefined) return
  if (schema.additionalProperties !== undefined && schema.additionalProperties !== false) return
  const names = Object.keys(schema.properties)
  const suggestion = didYouMean(name, names)
  const more =
    suggestion === undefined ? `valid parameters: ${names.join(', ') || 'none'}` : `did you mean ${suggestion}?`
  throw usageError(`${method} has no parameter "${name}"; ${more}`)
}
