/* The facts of a JSON Schema: its fields at every depth, their types, the values that it accepts, and which fields are required. */
import assert from 'node:assert/strict'
import type { z } from 'zod'
import type { Facts, Kind } from './facts.ts'

export type Schema = z.core.JSONSchema.JSONSchema

export interface SchemaSource {
  kind: Kind
  /** Whether programs write the value or read it. */
  direction: 'input' | 'output'
  /** What references are resolved in. */
  document: object
}

interface Walk extends SchemaSource {
  facts: Facts
}

/** A value of any type, which is what an empty schema describes. */
const ANY = 'any'

export function addSchemaFacts(facts: Facts, name: string, schema: Schema, source: SchemaSource): void {
  visit({ ...source, facts }, name, [schema], [])
}

/** @param above the schemas on the way here, at which a recursive schema ends */
function visit(walk: Walk, name: string, schemas: readonly unknown[], above: readonly Schema[]): void {
  const forms = schemas.flatMap((schema) => formsOf(walk.document, schema)).filter((form) => !above.includes(form))
  if (forms.length === 0) return

  walk.facts.offer(walk.kind, name)
  for (const form of forms) addTypes(walk, name, form)

  const path = [...above, ...forms]
  const objects = forms.filter((form) => form.type === 'object' || form.properties)
  for (const key of new Set(objects.flatMap(({ properties = {} }) => Object.keys(properties)))) {
    const field = `${name}.${key}`
    const fieldSchemas = objects.map(({ properties }) => properties?.[key])
    visit(walk, field, fieldSchemas, path)

    if (!objects.every(({ required }) => required?.includes(key))) continue
    if (walk.direction === 'input') walk.facts.require(walk.kind, field, `${name}: object`)
    else walk.facts.offer(walk.kind, `${field} is always present`)
  }

  const items = forms.flatMap((form) => [form.items, form.prefixItems].flat())
  visit(walk, `${name}[]`, items, path)

  const values = forms.map((form) => form.additionalProperties)
  visit(walk, `${name}.*`, values, path)
}

function addTypes({ facts, kind, direction }: Walk, name: string, form: Schema): void {
  const types = [form.type ?? ANY].flat()

  // An output may become narrower without harm.
  if (direction === 'output') {
    for (const type of types.filter((each) => each !== 'null' && each !== ANY))
      facts.offer(kind, `${name}: ${type === 'integer' ? 'number' : type}`)
    return
  }

  const wider = (type: string): string[] =>
    [type, ANY, ...(type === 'integer' ? ['number'] : [])].map((each) => `${name}: ${each}`)
  const choices = form.const === undefined ? form.enum : [form.const]
  if (choices)
    for (const choice of choices) facts.offer(kind, `${name} = ${JSON.stringify(choice)}`, types.flatMap(wider))
  else for (const type of types) facts.offer(kind, `${name}: ${type}`, wider(type))
}

/** Follows references, and lists the alternatives of a union and the parts of an intersection. */
function formsOf(document: object, schema: unknown): Schema[] {
  if (typeof schema !== 'object' || schema === null) return []

  const { $ref: reference, anyOf = [], oneOf = [], allOf = [], properties } = schema as Schema
  if (reference !== undefined) return formsOf(document, resolve(document, reference))

  const parts = [...anyOf, ...oneOf, ...allOf].flatMap((part) => formsOf(document, part))
  return parts.length > 0 && !properties ? parts : [schema as Schema, ...parts]
}

function resolve(document: object, reference: string): unknown {
  const keys = reference.split('/').slice(1)
  const target = keys.reduce<unknown>((at, key) => (at as Record<string, unknown> | undefined)?.[key], document)
  assert.ok(target, `${reference} refers to nothing`)
  return target
}
