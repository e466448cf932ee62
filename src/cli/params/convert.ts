import type { ApiJsonSchema } from '../../api/types.ts'
import { type CliError, usageError } from '../../base/errors.ts'
import { keepsDigits, parseExactJson } from '../../base/json/exact-number.ts'
import { describeJsonError } from '../../base/json/json-text.ts'

/**
 * Converts a parameter's command-line value to the JSON type that its schema requires.
 * @param texts one value, or several for an array
 * @throws {CliError} P2P_CLI_USAGE
 */
export function convert(name: string, texts: readonly string[], schema: ApiJsonSchema): unknown {
  const types = typesOf(schema)
  const [first = '', ...others] = texts
  if (types.has('array') && (others.length > 0 || !first.trimStart().startsWith('['))) {
    return texts.map((text) => convertOne(name, text, schema.items ?? {}))
  }
  if (others.length > 0) throw usageError(`--param ${name} takes one value but was specified ${texts.length} times`)
  return convertOne(name, first, schema)
}

function convertOne(name: string, text: string, schema: ApiJsonSchema): unknown {
  const allowed = schema.enum
  if (allowed) {
    const found = allowed.find((value) => String(value) === text)
    if (found !== undefined) return found
    throw mismatch(name, text, `one of ${allowed.map(String).join(', ')}`)
  }
  const types = typesOf(schema)
  // Try the most specific types first. Any input is a valid string, so strings come last.
  if (types.has('null') && text === 'null') return null
  if (types.has('boolean') && (text === 'true' || text === 'false')) return text === 'true'
  const isNumber = text.trim() !== '' && Number.isFinite(Number(text))
  // Keep the value as a string if converting it to a number would change it, as with the postal code 01067 or the version 1.10.
  if (isNumber && String(Number(text)) !== text && (types.has('string') || types.size === 0)) return text
  if (isNumber && (types.has('number') || (types.has('integer') && /^-?\d+$/.test(text)))) {
    if (/^0[xob]/i.test(text) || keepsDigits(text)) return Number(text)
    throw usageError(
      `--param ${name}: ${text} cannot be represented exactly as a number. Change the method to accept a string`,
    )
  }
  if (types.has('object') || types.has('array')) {
    const value = jsonOf(name, text)
    if (types.has(Array.isArray(value) ? 'array' : typeof value)) return value
  }
  if (types.has('string')) return text
  if (types.size === 0) return jsonOf(name, text) ?? text
  throw mismatch(name, text, [...types].join(' or '))
}

function typesOf(schema: ApiJsonSchema): Set<string> {
  const own = schema.type === undefined ? [] : [schema.type].flat()
  return new Set([...own, ...(schema.anyOf ?? []).flatMap((option) => [...typesOf(option)])])
}

function jsonOf(name: string, text: string): unknown {
  try {
    return parseExactJson(text)
  } catch (error) {
    if (error instanceof RangeError) throw usageError(`--param ${name}: ${error.message}`)
    return undefined
  }
}

function mismatch(name: string, text: string, expected: string): CliError {
  const syntaxError = /^\s*[{[]/.test(text) ? describeJsonError(text) : undefined
  return usageError(`--param ${name}: expected ${expected}, not "${text}"${syntaxError ? ` (${syntaxError})` : ''}`)
}
