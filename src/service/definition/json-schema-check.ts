import { ownValue } from '../../base/json/own-value.ts'
import { isRecord, recordOf } from '../../base/json/parse-json.ts'
import { cutText } from '../../base/text/cut-text.ts'
import type { Schema, SchemaIssue } from '../sdk/schema.ts'
import type { JsonSchema } from './descriptor.ts'

/*
 * Validates JSON against a schema that a service has sent. This runs in the node, so the schema is untrusted: it is not compiled, constraints
 * such as `pattern` are left to the service, and the work is bounded.
 */

const ISSUES_MAX = 20
const NAME_CHARACTERS_MAX = 100
const DEPTH_MAX = 256
/** A message of 8 MiB has at most four million values. */
const STEPS_MAX = 4_200_000
/** Unions may visit a value several times. */
const STEPS_PER_VALUE = 64
const STEPS_MIN = 10_000

type Path = readonly (string | number)[]

/**
 * Wraps a JSON Schema, so that it can stand where a method has a Zod schema.
 * @param isExact refuses a number that `JSON.parse` may have rounded, unless the schema asks for a float
 */
export function schemaOfJson(root: JsonSchema, isExact: boolean): Schema {
  const validate = (value: unknown) => {
    const issues = new SchemaCheck(root, isExact).issuesOf(value)
    return issues.length > 0 ? { issues } : { value }
  }
  return {
    '~standard': { version: 1, vendor: 'json', validate, jsonSchema: { input: () => root, output: () => root } },
  }
}

class TooComplex extends Error {}

/** An issue whose path grows while the check returns, so that valid values need no paths. */
interface Issue {
  message: string
  path: (string | number)[]
  /** Set if the value has another type altogether. */
  types?: readonly unknown[]
}

const VALID: readonly Issue[] = []
const ANYTHING: JsonSchema = {}

class SchemaCheck {
  readonly #root: JsonSchema
  readonly #isExact: boolean
  #value: unknown
  #steps = 0
  #stepsMax = STEPS_MIN

  constructor(root: JsonSchema, isExact: boolean) {
    this.#root = root
    this.#isExact = isExact
  }

  issuesOf(value: unknown): readonly SchemaIssue[] {
    this.#value = value
    try {
      return this.#check(this.#root, value, 0)
    } catch (error) {
      if (error instanceof TooComplex) return [{ message: 'the value or its schema is too complex to check' }]
      throw error
    }
  }

  #check(provided: unknown, value: unknown, depth: number): readonly Issue[] {
    this.#spend(1)
    if (depth > DEPTH_MAX) throw new TooComplex()
    if (provided === false) return [issue('is not allowed')]

    const schema = isRecord(provided) ? provided : ANYTHING
    const { $ref, anyOf = schema['oneOf'], type } = schema
    if (typeof $ref === 'string') {
      this.#spend($ref.length / STEPS_PER_VALUE)
      const definition = ownValue(recordOf(this.#root['$defs']), $ref.replace('#/$defs/', ''))
      return this.#check(definition, value, depth + 1)
    }
    if (Array.isArray(anyOf)) return this.#union(anyOf, value, depth + 1)

    const types = type === undefined || Array.isArray(type) ? (type as unknown[] | undefined) : [type]
    if (types && types.length > 1) this.#spend(types.length)
    if (types && !types.some((each) => hasType(value, each))) return [wrongType(types, value)]

    const choices = 'const' in schema ? [schema['const']] : schema['enum']
    if (Array.isArray(choices)) return this.#choice(choices, value)
    if (value instanceof Uint8Array) return VALID
    if (Array.isArray(value)) return this.#items(schema, value, depth + 1)
    if (isRecord(value)) return this.#members(schema, value, depth + 1)

    const mayBeRounded = typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER
    return mayBeRounded && this.#isExact && !types?.includes('number') ? [issue(ROUNDED)] : VALID
  }

  #union(members: readonly unknown[], value: unknown, depth: number): readonly Issue[] {
    const types: unknown[] = []
    let nearest: readonly Issue[] | undefined
    for (const member of members) {
      const issues = this.#check(member, value, depth)
      const [first] = issues
      if (!first) return VALID

      if (first.types && first.path.length === 0) types.push(...first.types)
      else if (!nearest || issues.length < nearest.length) nearest = issues
    }
    return nearest ?? [wrongType([...new Set(types)], value)]
  }

  #choice(choices: readonly unknown[], value: unknown): readonly Issue[] {
    this.#spend(choices.length / STEPS_PER_VALUE)
    const isCompound = (each: unknown): boolean => typeof each === 'object' && each !== null
    if (choices.includes(value) || (isCompound(value) && choices.some(isCompound))) return VALID

    const shown = choices.slice(0, ISSUES_MAX).map(shortText)
    return [issue(`expected one of ${shown.join(', ')}`)]
  }

  #items(schema: JsonSchema, values: readonly unknown[], depth: number): readonly Issue[] {
    const { items, prefixItems, minItems = 0, maxItems = Infinity } = schema
    if (values.length < Number(minItems)) return [issue(`expected at least ${Number(minItems)} items`)]
    if (values.length > Number(maxItems)) return [issue(`expected at most ${Number(maxItems)} items`)]

    const first: readonly unknown[] = Array.isArray(prefixItems) ? prefixItems : []
    const issues: Issue[] = []
    for (let at = 0; at < values.length && issues.length < ISSUES_MAX; at++) {
      collect(issues, at, this.#check(first[at] ?? items, values[at], depth))
    }
    return issues
  }

  #members(schema: JsonSchema, members: Record<string, unknown>, depth: number): readonly Issue[] {
    const { additionalProperties: others, required } = schema
    const properties = recordOf(schema['properties'])
    const issues: Issue[] = []
    for (const name of Array.isArray(required) ? (required as unknown[]) : []) {
      this.#spend(1)
      const isMissing = typeof name === 'string' && !Object.hasOwn(members, name)
      if (isMissing && issues.length < ISSUES_MAX) issues.push(issue('is missing', [name]))
    }

    for (const name in members) {
      if (issues.length >= ISSUES_MAX) break

      const property = ownValue(properties, name) ?? others
      if (property === false) issues.push(this.#unknownKey(name, properties))
      else collect(issues, name, this.#check(property, members[name], depth))
    }
    return issues
  }

  #unknownKey(name: string, properties: object): Issue {
    const known = Object.keys(properties)
    this.#spend(known.length)
    const hint = known.length === 0 ? '' : `; known keys: ${known.slice(0, ISSUES_MAX).join(', ')}`
    return issue(`unknown key${hint}`, [name])
  }

  /** The limit depends on the size of the value, which is measured only if that is large. */
  #spend(steps: number): void {
    this.#steps += steps
    if (this.#steps <= this.#stepsMax) return

    if (this.#stepsMax === STEPS_MIN) this.#stepsMax += Math.min(STEPS_MAX, STEPS_PER_VALUE * sizeOf(this.#value))
    if (this.#steps > this.#stepsMax) throw new TooComplex()
  }
}

const ROUNDED = 'is beyond ±(2^53 - 1), so JSON may have rounded it. Send it as a string, or declare it as a float'

function issue(message: string, path: Path = []): Issue {
  return { message, path: [...path] }
}

function collect(issues: Issue[], key: string | number, found: readonly Issue[]): void {
  for (const each of found) {
    each.path.unshift(key)
    issues.push(each)
  }
}

function wrongType(types: readonly unknown[], value: unknown): Issue {
  const names = types.slice(0, ISSUES_MAX).filter((type) => typeof type === 'string')
  return { ...issue(`expected ${names.join(' or ')}, received ${typeOf(value)}`), types: names }
}

function shortText(value: unknown): string {
  if (typeof value === 'string') return JSON.stringify(cutText(value, NAME_CHARACTERS_MAX))
  return typeof value === 'object' ? typeOf(value) : JSON.stringify(value)
}

function typeOf(value: unknown): string {
  if (value === null) return 'null'
  // The schema of a stream describes its bytes as base64.
  if (value instanceof Uint8Array) return 'string'
  return Array.isArray(value) ? 'array' : typeof value
}

function hasType(value: unknown, type: unknown): boolean {
  return type === 'integer' ? Number.isInteger(value) : type === typeOf(value)
}

function sizeOf(value: unknown): number {
  const pending = [value]
  let count = 0
  for (; pending.length > 0; count++) {
    const part = pending.pop()
    if (typeof part === 'object' && part !== null) for (const member of Object.values(part)) pending.push(member)
  }
  return count
}
