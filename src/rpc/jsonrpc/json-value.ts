import { cutText } from '../../base/text/cut-text.ts'
import { isTooDeep } from './json-guard.ts'
import { RPC_LIMITS } from './limits.ts'

/** Fixed number of characters counted for each item, so that an array of empty items is also bounded. */
const ITEM_CHARACTERS = 8

/**
 * Converts any value to one that JSON can represent. Bigints become strings. Functions, cycles, and unreadable or too deeply nested fields are
 * omitted. Long strings and arrays are truncated. Never throws.
 * @param charactersMax maximum total length of all strings
 * @returns undefined if nothing is left
 */
export function toJsonValue(value: unknown, charactersMax: number): unknown {
  try {
    const text = JSON.stringify(value) as string | undefined
    if (text === undefined) return undefined
    if (text.length <= charactersMax && !isTooDeep(text, RPC_LIMITS.depthMax)) return JSON.parse(text)
  } catch {
    // Part of the value cannot be serialised. Fall through to salvage the rest.
  }
  return partOf(value, charactersMax, [])
}

function partOf(value: unknown, available: number, ancestors: readonly object[]): unknown {
  if (available < ITEM_CHARACTERS) return undefined
  try {
    if (typeof value === 'string') return cutText(value, available)
    if (typeof value === 'bigint') return cutText(String(value), available)
    if (typeof value === 'number' || typeof value === 'boolean' || value === null) return value
    if (typeof value !== 'object' || ancestors.length >= RPC_LIMITS.depthMax || ancestors.includes(value))
      return undefined
    const { toJSON } = value as { toJSON?: unknown }
    const inside = [...ancestors, value]
    if (typeof toJSON === 'function') return partOf(toJSON.call(value, ''), available, inside)
    return Array.isArray(value) ? itemsOf(value, available, inside) : fieldsOf(value, available, inside)
  } catch {
    return undefined
  }
}

function itemsOf(items: readonly unknown[], available: number, ancestors: readonly object[]): unknown[] {
  const retained = items.slice(0, available / ITEM_CHARACTERS)
  return retained.map((item) => partOf(item, available / retained.length, ancestors) ?? null)
}

/** Gives each field an equal share of the space, so that a long field cannot crowd out the others. */
function fieldsOf(value: object, available: number, ancestors: readonly object[]): object {
  const names = Object.keys(value).slice(0, available / ITEM_CHARACTERS)
  const members = names.flatMap((name): [string, unknown][] => {
    const left = available / names.length - name.length
    const converted = left < 0 ? undefined : partOf(readField(value, name), left, ancestors)
    return converted === undefined ? [] : [[name, converted]]
  })
  return Object.fromEntries(members)
}

/** Reads a field defensively, because a getter may throw. */
function readField(value: object, name: string): unknown {
  try {
    return (value as Record<string, unknown>)[name]
  } catch {
    return undefined
  }
}
