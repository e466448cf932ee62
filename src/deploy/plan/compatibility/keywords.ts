import type { JsonSchema } from '../../../service/index.ts'

const TYPES = ['null', 'boolean', 'integer', 'number', 'string', 'array', 'object'] as const
export type TypeName = (typeof TYPES)[number]

/** Keywords that do not limit the accepted values. */
const ANNOTATIONS = new Set([
  '$schema',
  '$id',
  '$defs',
  '$comment',
  'title',
  'description',
  'default',
  'examples',
  'deprecated',
  'readOnly',
  'writeOnly',
  // It only spells out that `undefined` arrives as null.
  'nullable',
  // This keyword has been an annotation since draft 2019-09 (validation vocabulary, section 8).
  'contentEncoding',
  'contentMediaType',
])

const KNOWN = new Set([
  'type',
  'enum',
  'const',
  'anyOf',
  'oneOf',
  'allOf',
  '$ref',
  'minLength',
  'maxLength',
  'pattern',
  'format',
  'minimum',
  'maximum',
  'exclusiveMinimum',
  'exclusiveMaximum',
  'multipleOf',
  'items',
  'prefixItems',
  'minItems',
  'maxItems',
  'properties',
  'required',
  'additionalProperties',
  'propertyNames',
])

/** A schema: true (accepts everything), false (nothing), or an object of keywords. */
export type SchemaValue = JsonSchema | boolean

/** A schema, together with the root document against which its references are resolved. */
export interface LocatedSchema {
  schema: SchemaValue
  root: SchemaValue
}

/** Lists the keywords that are neither understood nor known to be annotations. */
export function unknownKeywords(schema: JsonSchema): string[] {
  return Object.keys(schema).filter((keyword) => !KNOWN.has(keyword) && !ANNOTATIONS.has(keyword))
}

export function isSchema(value: unknown): value is SchemaValue {
  return typeof value === 'boolean' || (typeof value === 'object' && value !== null && !Array.isArray(value))
}

/** Whether the schema accepts every value. */
export function acceptsAll(schema: SchemaValue): boolean {
  return typeof schema === 'boolean' ? schema : Object.keys(schema).every((keyword) => ANNOTATIONS.has(keyword))
}

/** Whether the schema accepts no value. */
export function acceptsNothing(schema: SchemaValue): boolean {
  if (typeof schema === 'boolean') return !schema
  const { not } = schema
  return isSchema(not) && acceptsAll(not)
}

/** Follows `$ref` within the same document. @returns undefined if the reference cannot be resolved */
export function resolve({ schema, root }: LocatedSchema): LocatedSchema | undefined {
  let current = schema
  // A longer chain of references is treated as a cycle.
  for (let i = 0; i < 32; i++) {
    if (typeof current === 'boolean' || typeof current.$ref !== 'string') return { schema: current, root }
    const target = byPointer(root, current.$ref)
    if (target === undefined) return undefined
    current = target
  }
  return undefined
}

/** Finds a part of a schema by a JSON Pointer in a URI fragment (RFC 6901 section 6). */
function byPointer(root: SchemaValue, reference: string): SchemaValue | undefined {
  if (reference === '#') return root
  if (!reference.startsWith('#/')) return undefined
  let current: unknown = root
  for (const part of reference.slice(2).split('/')) {
    const key = part.replaceAll('~1', '/').replaceAll('~0', '~')
    if (typeof current !== 'object' || current === null || !Object.hasOwn(current, key)) return undefined
    current = (current as Record<string, unknown>)[key]
  }
  return isSchema(current) ? current : undefined
}

/** Returns the types that a schema accepts, judging only by its own `type`, `enum` and `const` keywords. */
export function typesOf(schema: JsonSchema): readonly TypeName[] {
  const named = TYPES.filter((name) => (Array.isArray(schema.type) ? schema.type.includes(name) : schema.type === name))
  if (named.length > 0) return named
  const values = valuesOf(schema)
  return values ? [...new Set(values.map(typeOfValue))] : TYPES.filter((name) => name !== 'integer')
}

/** Returns the values that a schema lists in `enum` or `const`, or undefined if it has neither keyword. */
export function valuesOf(schema: JsonSchema): readonly unknown[] | undefined {
  if ('const' in schema) return [schema.const]
  return Array.isArray(schema.enum) ? schema.enum : undefined
}

/** Returns the narrowest type that describes a value. */
export function typeOfValue(value: unknown): TypeName {
  if (value === null) return 'null'
  if (Array.isArray(value)) return 'array'
  if (typeof value === 'number') return Number.isInteger(value) ? 'integer' : 'number'
  if (typeof value === 'string') return 'string'
  return typeof value === 'boolean' ? 'boolean' : 'object'
}

/** Whether `types` includes `type`. Every integer also counts as a number. */
export function isTypeWithin(type: TypeName, types: readonly TypeName[]): boolean {
  return types.includes(type) || (type === 'integer' && types.includes('number'))
}

/** Returns a keyword's value if it is a number. Like the functions below, it treats a value of the wrong type as absent. */
export function number(value: unknown): number | undefined {
  return typeof value === 'number' ? value : undefined
}

export function schemas(value: unknown): SchemaValue[] {
  return Array.isArray(value) ? value.filter(isSchema) : []
}

export function schemaMap(value: unknown): Readonly<Record<string, SchemaValue>> {
  if (!isSchema(value) || typeof value === 'boolean') return {}
  return Object.fromEntries(Object.entries(value).filter((entry): entry is [string, SchemaValue] => isSchema(entry[1])))
}

export function names(value: unknown): string[] {
  return Array.isArray(value) ? value.filter((name) => typeof name === 'string') : []
}
