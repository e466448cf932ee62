import { tryOr } from '../../base/try-or.ts'
import type { Schema } from '../sdk/schema.ts'
import type { JsonSchema } from './descriptor.ts'

type Side = 'input' | 'output'

/**
 * Converts a schema to JSON Schema 2020-12. For Valibot and Zod 3, call {@link prepareToDescribe} first.
 * @param place name of the schema
 * @param undescribed collects the parts that JSON Schema cannot represent, such as `params.price (bigint)`; they accept any value
 * @returns undefined if the schema's library is not supported
 */
export function describeSchema(
  schema: Schema | undefined,
  side: Side,
  place: string,
  undescribed: string[],
): JsonSchema | undefined {
  if (!schema) return undefined
  try {
    const described = withoutNotes(converterOf(schema)(schema, side), place, undescribed) as JsonSchema
    return side === 'output' && keepsUndefined(schema) ? nullable(described) : described
  } catch {
    undescribed.push(`${place} (${schema['~standard'].vendor} schema)`)
    return undefined
  }
}

/**
 * JSON Schema has no `undefined`, which arrives as null in a result and in an array. An annotation says so, because another type would count as
 * a breaking change against the schemas that earlier deploys have stored.
 */
function nullable(described: JsonSchema): JsonSchema {
  const acceptsAnything = Object.keys(described).every((key) => key.startsWith('$') && key !== '$ref')
  return acceptsAnything ? described : { ...described, nullable: true }
}

function keepsUndefined(schema: Schema): boolean {
  const result = tryOr(() => schema['~standard'].validate(undefined), undefined)
  if (result instanceof Promise) result.catch(() => {})
  return result !== undefined && !(result instanceof Promise) && !result.issues && result.value === undefined
}

/** Converts a schema to JSON Schema, marking each unrepresentable part with a note. */
type Converter = (schema: Schema, side: Side) => unknown

/** JSON Schema converters for schema libraries that have no built-in converter, by vendor. Loaded on first use. */
const loaded = new Map<string, Converter>()

const LOADERS: Readonly<Record<string, () => Promise<Converter>>> = { valibot: valibotConverter, zod: zod3Converter }

/** Loads a JSON Schema converter for each schema whose library has no built-in converter. */
export async function prepareToDescribe(schemas: Iterable<Schema | undefined>): Promise<void> {
  for (const schema of schemas) {
    if (!schema) continue
    const { vendor, jsonSchema } = schema['~standard']
    const load = jsonSchema || loaded.has(vendor) ? undefined : LOADERS[vendor]
    if (load) loaded.set(vendor, await load())
  }
}

function converterOf(schema: Schema): Converter {
  const { vendor, jsonSchema } = schema['~standard']
  const converter = jsonSchema ? standardConverter : loaded.get(vendor)
  if (!converter) throw new TypeError(`${vendor} does not support JSON Schema`)
  return converter
}

const DATE = { type: 'string', format: 'date-time' }
const NOTE = 'unrepresentable: '

/** Returns the JSON Schema for a non-JSON type. A date becomes a string, and any other type is marked as unrepresentable. */
function substituteFor(type: string): object {
  return type === 'date' ? DATE : { $comment: `${NOTE}${type}` }
}

/** Zod types that JSON Schema cannot represent. */
const UNREPRESENTABLE: ReadonlySet<string> = new Set(
  'bigint custom date function map nan promise set symbol transform undefined void'.split(' '),
)

interface ZodPart {
  _zod: { def: { type: string; element?: Schema } }
}

/** Options for libraries that implement Standard JSON Schema. The option names come from Zod and Valibot. */
const STANDARD_OPTIONS = {
  unrepresentable: 'any',
  errorMode: 'ignore',
  override({ zodSchema, jsonSchema }: { zodSchema: ZodPart; jsonSchema: Record<string, unknown> }): void {
    const { type } = zodSchema._zod.def
    if (!UNREPRESENTABLE.has(type)) return
    const { description, default: value } = jsonSchema
    for (const key of Object.keys(jsonSchema)) delete jsonSchema[key]
    Object.assign(
      jsonSchema,
      substituteFor(type),
      description !== undefined && { description },
      value !== undefined && { default: value },
    )
  },
}

/** Marks the array rather than its items, because Zod may share their schema with a property. */
const OPTIONAL_ITEMS = 'has optional items'

const OUTPUT_OPTIONS: typeof STANDARD_OPTIONS = {
  ...STANDARD_OPTIONS,
  override(part) {
    STANDARD_OPTIONS.override(part)

    const { element } = part.zodSchema._zod.def
    if (element && keepsUndefined(element)) part.jsonSchema[OPTIONAL_ITEMS] = true
  },
}

function standardConverter(schema: Schema, side: Side): unknown {
  const libraryOptions = side === 'output' ? OUTPUT_OPTIONS : STANDARD_OPTIONS
  return schema['~standard'].jsonSchema?.[side]({ target: 'draft-2020-12', libraryOptions })
}

async function valibotConverter(): Promise<Converter> {
  const { toJsonSchema } = await import('@valibot/to-json-schema')
  return (schema, side) =>
    toJsonSchema(schema as unknown as Parameters<typeof toJsonSchema>[0], {
      target: 'draft-2020-12',
      typeMode: side,
      errorMode: 'ignore',
      overrideSchema: ({ valibotSchema, errors }) => (errors ? substituteFor(valibotSchema.type) : undefined),
      // Other actions, such as `trim`, preserve the type.
      overrideAction: ({ valibotAction: { type } }) =>
        /^(raw_)?transform/.test(type) ? substituteFor(type) : undefined,
    })
}

async function zod3Converter(): Promise<Converter> {
  const { ignoreOverride, zodToJsonSchema } = await import('zod-to-json-schema')
  return (schema, side) =>
    zodToJsonSchema(schema as unknown as Parameters<typeof zodToJsonSchema>[0], {
      target: 'jsonSchema2019-09',
      $refStrategy: 'none',
      pipeStrategy: side,
      removeAdditionalStrategy: side === 'input' ? 'strict' : 'passthrough',
      allowedAdditionalProperties: undefined,
      override(definition) {
        const { typeName, effect } = definition as { typeName: string; effect?: { type: string } }
        const type = effect?.type ?? typeName.replace(/^Zod/, '').toLowerCase()
        const isTransformInput = type === 'transform' && side === 'input'
        return UNREPRESENTABLE.has(type) && !isTransformInput ? (substituteFor(type) as never) : ignoreOverride
      },
    })
}

/** Copies a JSON Schema without the notes that mark unrepresentable parts, and adds each note and its path to `undescribed`. */
function withoutNotes(value: unknown, place: string, undescribed: string[]): unknown {
  if (Array.isArray(value)) return value.map((part) => withoutNotes(part, place, undescribed))
  if (typeof value !== 'object' || value === null) return value
  const clone: Record<string, unknown> = {}
  for (const [key, part] of Object.entries(value)) {
    if (key === '$comment' && typeof part === 'string' && part.startsWith(NOTE)) {
      undescribed.push(`${place} (${part.slice(NOTE.length)})`)
    } else if (key === 'properties') {
      clone[key] = Object.fromEntries(
        Object.entries(part as object).map(([name, property]) => [
          name,
          withoutNotes(property, `${place}.${name}`, undescribed),
        ]),
      )
    } else clone[key] = withoutNotes(part, key === 'items' ? `${place}[]` : place, undescribed)
  }

  const { [OPTIONAL_ITEMS]: hasOptionalItems, ...rest } = clone
  return hasOptionalItems && rest['items'] ? { ...rest, items: nullable(rest['items'] as JsonSchema) } : rest
}
