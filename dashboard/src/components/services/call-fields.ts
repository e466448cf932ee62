/* The fields of the call form. Each keeps the text as it was typed, which becomes a value only when the form is sent. */
import type { ApiJsonSchema } from '../../../../src/api/types.ts'

/** A `checkbox` always has a value. A boolean that may be left out is a `choice`, whose text is the index of the chosen value. */
export type FieldKind = 'checkbox' | 'choice' | 'number' | 'integer' | 'text' | 'json'

export interface CallField {
  name: string
  description: string | undefined
  kind: FieldKind
  choices: readonly unknown[]
  initialText: string
  /** What an empty field means. */
  whenEmpty: 'left-out' | 'null' | 'empty-text' | 'missing'
}

const DECIMAL = /^[+-]?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?$/i

export function callFields(params: ApiJsonSchema | null): CallField[] {
  return Object.entries(params?.properties ?? {}).map(([name, schema]) =>
    fieldOf(name, schema, params?.required?.includes(name) ?? false),
  )
}

/** @throws {Error} that names the first field whose text is not a value of its type */
export function paramsOf(fields: readonly CallField[], texts: ReadonlyMap<string, string>): Record<string, unknown> {
  const entries = fields.map((field) => [field.name, valueOf(field, texts.get(field.name) ?? field.initialText)])
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined))
}

/** @throws {Error} */
export function parseJsonField(name: string, text: string): unknown {
  try {
    return JSON.parse(text, (_key, value: unknown) => (typeof value === 'number' ? checkedSize(name, value) : value))
  } catch (error) {
    throw error instanceof SyntaxError
      ? new Error(`${name} is not valid JSON: ${error.message}`, { cause: error })
      : error
  }
}

function fieldOf(name: string, schema: ApiJsonSchema, isRequired: boolean): CallField {
  const variants = (schema.anyOf ?? [schema]).flatMap((each) => [each.type].flat().map((type) => ({ ...each, type })))
  const others = variants.filter(({ type }) => type !== 'null')
  const isNullable = others.length < variants.length
  const only = others.length === 1 ? others[0] : undefined
  const initial = schema.default ?? undefined

  const isChecked = only?.type === 'boolean' && !isNullable && (isRequired || initial !== undefined)
  const choices = schema.enum ?? only?.enum ?? (only?.type === 'boolean' && !isChecked ? [true, false] : undefined)
  const kind = choices ? 'choice' : isChecked ? 'checkbox' : kindOf(only?.type)

  // Leaving out a field that the user has cleared would bring its default back.
  const needsValue = isRequired || initial !== undefined
  const emptyValue = isNullable ? 'null' : kind === 'text' ? 'empty-text' : 'missing'
  return {
    name,
    description: schema.description,
    kind,
    choices: choices ?? [],
    initialText: textOf(kind, initial, choices),
    whenEmpty: needsValue ? emptyValue : 'left-out',
  }
}

function kindOf(type: string | undefined): FieldKind {
  if (type === 'number' || type === 'integer') return type
  return type === 'string' ? 'text' : 'json'
}

function textOf(kind: FieldKind, value: unknown, choices: readonly unknown[] = []): string {
  if (kind === 'checkbox') return String(value === true)
  if (kind === 'choice') return choices.includes(value) ? String(choices.indexOf(value)) : ''
  if (value === undefined) return ''
  return kind === 'text' && typeof value === 'string' ? value : JSON.stringify(value)
}

function valueOf({ name, kind, choices, whenEmpty }: CallField, typed: string): unknown {
  const text = kind === 'text' ? typed : typed.trim()
  if (text === '') {
    if (whenEmpty === 'missing') throw new Error(`${name} needs a value`)
    return { 'left-out': undefined, null: null, 'empty-text': '' }[whenEmpty]
  }

  if (kind === 'checkbox') return text === 'true'
  if (kind === 'choice') return choices[Number(text)]
  if (kind === 'json') return parseJsonField(name, text)
  if (kind === 'text') return text

  if (!DECIMAL.test(text)) throw new Error(`${name} is not a number. Write it like -1234.5`)
  if (kind === 'integer' && !Number.isInteger(Number(text))) throw new Error(`${name} must be a whole number`)
  return checkedSize(name, Number(text))
}

function checkedSize(name: string, value: number): number {
  if (Math.abs(value) <= Number.MAX_SAFE_INTEGER) return value
  throw new Error(`${name} has a number that is too large to be sent exactly. The limit is ${Number.MAX_SAFE_INTEGER}`)
}
