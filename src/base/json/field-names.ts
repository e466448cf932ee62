/* Fields are `snake_case` in the HTTP API and `camelCase` internally. */
import type { z } from 'zod'

/** These fields hold user-defined objects, whose keys are not renamed. */
const OPEN = ['labels', 'config', 'env', 'secrets', 'ports', 'uses', 'volumes', 'args'] as const
type OpenField = (typeof OPEN)[number]
const isOpen = (key: string): boolean => (OPEN as readonly string[]).includes(key)

type SnakeCase<S extends string> = S extends `${infer First}${infer Rest}`
  ? `${First extends Lowercase<First> ? First : `_${Lowercase<First>}`}${SnakeCase<Rest>}`
  : S

/** A type with the field names of the HTTP API. */
export type SnakeCased<T> = T extends readonly (infer Item)[]
  ? SnakeCased<Item>[]
  : T extends object
    ? { [Key in keyof T as SnakeCase<Key & string>]: Key extends OpenField ? T[Key] : SnakeCased<T[Key]> }
    : T

export function toSnakeCase<T>(value: T): SnakeCased<T> {
  return renameKeys(value, (key) => key.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`)) as SnakeCased<T>
}

type CamelCase<S extends string> = S extends `${infer Head}_${infer Tail}` ? `${Head}${Capitalize<CamelCase<Tail>>}` : S

/** A type with the internal field names. */
type CamelCased<T> = T extends readonly (infer Item)[]
  ? readonly CamelCased<Item>[]
  : T extends object
    ? { [Key in keyof T as CamelCase<Key & string>]: Key extends OpenField ? T[Key] : CamelCased<T[Key]> }
    : T

/** The internal type of the values that a schema describes: with `camelCase` field names and read-only arrays. */
export type Internal<Schema> = CamelCased<z.output<Schema>>

/** The inverse of {@link toSnakeCase}, for a value that a route's schema has validated. */
export function toCamelCase<T extends object>(value: T): CamelCased<T> {
  const rename = (key: string): string => key.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase())
  return renameKeys(value, rename) as CamelCased<T>
}

function renameKeys(value: unknown, rename: (key: string) => string): unknown {
  if (Array.isArray(value)) return value.map((item) => renameKeys(item, rename))
  if (typeof value !== 'object' || value === null) return value
  const entries = Object.entries(value).map(([key, item]) => [
    rename(key),
    isOpen(key) ? item : renameKeys(item, rename),
  ])
  return Object.fromEntries(entries)
}
