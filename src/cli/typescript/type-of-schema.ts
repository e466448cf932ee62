import type { ApiJsonSchema } from '../../api/types.ts'

/** JSON Schema 2020-12 with all keywords that Zod writes. */
interface FullSchema extends Omit<ApiJsonSchema, 'items' | 'anyOf' | 'properties' | 'additionalProperties'> {
  const?: unknown
  format?: string
  /** Set if the value may be `undefined` for the sender, and then arrives as `null`. */
  nullable?: boolean
  items?: FullSchema | boolean
  prefixItems?: FullSchema[]
  anyOf?: FullSchema[]
  oneOf?: FullSchema[]
  allOf?: FullSchema[]
  properties?: Record<string, FullSchema>
  additionalProperties?: boolean | FullSchema
  $ref?: string
  $defs?: Record<string, FullSchema>
}

interface TypeOptions {
  /** Whether properties with a default are optional, and a time may be given as a `Date`. */
  isInput: boolean
  /** Whether an object may have other properties too, unless its schema forbids them. */
  isOpen?: boolean
}

const DEPTH_MAX = 16
const IDENTIFIER = /^[A-Za-z_$][\w$]*$/

/**
 * Converts a JSON Schema to a TypeScript type. Unsupported constructs become `unknown`, so the type is never narrower than the schema.
 * @returns the type's source, with continuation lines indented by `indent`
 */
export function typeOfSchema(schema: ApiJsonSchema, options: TypeOptions & { indent: string }): string {
  return new TypeWriter(schema as FullSchema, options).write(schema as FullSchema, options.indent, 0)
}

/** Returns a doc comment for a property, or an empty string if there is no description. */
export function docComment(description: string | undefined, indent: string): string {
  if (description === undefined || description === '') return ''
  // Descriptions are untrusted and must not be able to close the comment.
  const lines = description.replaceAll('*/', '*\u200b/').split(/\r\n|[\n\r\u2028\u2029]/)
  if (lines.length === 1) return `${indent}/** ${lines[0]} */\n`
  return `${indent}/**\n${lines.map((line) => `${indent} * ${line}\n`).join('')}${indent} */\n`
}

/** Returns a property name, quoted if necessary. */
export function memberName(name: string): string {
  return IDENTIFIER.test(name) ? name : JSON.stringify(name)
}

class TypeWriter {
  readonly #root: FullSchema
  readonly #isInput: boolean
  readonly #isOpen: boolean

  constructor(root: FullSchema, { isInput, isOpen = false }: TypeOptions) {
    this.#root = root
    this.#isInput = isInput
    this.#isOpen = isOpen
  }

  write(schema: FullSchema | boolean | undefined, indent: string, depth: number): string {
    if (schema === undefined || typeof schema === 'boolean' || depth > DEPTH_MAX) return 'unknown'
    if (schema.nullable === true) return union([this.write({ ...schema, nullable: false }, indent, depth), 'null'])
    const inner = (part: FullSchema | boolean | undefined): string => this.write(part, indent, depth + 1)
    if (schema.$ref !== undefined) return this.write(this.#target(schema.$ref), indent, depth + 1)
    if ('const' in schema) return literal(schema.const)
    if (schema.enum) return union(schema.enum.map(literal))
    const options = schema.anyOf ?? schema.oneOf
    if (options) return union(options.map(inner))
    if (schema.allOf) return schema.allOf.map((part) => inGroup(inner(part))).join(' & ') || 'unknown'
    const types = schema.type === undefined ? [] : [schema.type].flat()
    return types.length === 0 ? 'unknown' : union(types.map((type) => this.#ofType(type, schema, indent, depth)))
  }

  #ofType(type: string, schema: FullSchema, indent: string, depth: number): string {
    switch (type) {
      case 'string':
        return this.#isInput && schema.format === 'date-time' ? 'Date | string' : type
      case 'boolean':
      case 'null':
        return type
      case 'number':
      case 'integer':
        return 'number'
      case 'array': {
        if (!schema.prefixItems) return `${inGroup(this.write(schema.items, indent, depth + 1))}[]`
        const items = schema.prefixItems.map((item) => this.write(item, indent, depth + 1))
        const rest = schema.items ? [`...${inGroup(this.write(schema.items, indent, depth + 1))}[]`] : []
        return `[${[...items, ...rest].join(', ')}]`
      }
      case 'object':
        return this.#object(schema, indent, depth)
      default:
        return 'unknown'
    }
  }

  #object({ properties, required, additionalProperties }: FullSchema, indent: string, depth: number): string {
    const names = Object.entries(properties ?? {})
    const rest =
      typeof additionalProperties === 'object' ? this.write(additionalProperties, indent, depth + 1) : undefined
    if (names.length === 0) {
      if (rest !== undefined) return `Record<string, ${rest}>`
      if (additionalProperties === false) return 'Record<string, never>'
      return this.#isOpen ? 'object' : 'Record<string, unknown>'
    }
    const innerIndent = `${indent}  `
    const needed = new Set(required)
    const members = names.map(([name, member]) => {
      const isOptional = !needed.has(name) || (this.#isInput && 'default' in member)
      const type = this.write(member, innerIndent, depth + 1)
      return `${docComment(member.description, innerIndent)}${innerIndent}${memberName(name)}${isOptional ? '?' : ''}: ${type}\n`
    })
    // Only `any` lets a value through whose type is an interface.
    if (this.#isOpen && additionalProperties !== false) members.push(`${innerIndent}[other: string]: any\n`)

    const object = `{\n${members.join('')}${indent}}`
    return rest === undefined || this.#isOpen ? object : `${object} & Record<string, unknown>`
  }

  #target(reference: string): FullSchema | undefined {
    if (reference === '#') return this.#root
    const name = /^#\/\$defs\/([^/]+)$/.exec(reference)?.[1]
    return name === undefined ? undefined : this.#root.$defs?.[name.replaceAll('~1', '/').replaceAll('~0', '~')]
  }
}

function literal(value: unknown): string {
  const isSimple = value === null || ['string', 'number', 'boolean'].includes(typeof value)
  return isSimple ? JSON.stringify(value) : 'unknown'
}

function union(types: readonly string[]): string {
  const different = [...new Set(types)]
  if (different.length === 0 || different.includes('unknown')) return 'unknown'
  return different.join(' | ')
}

/** Parenthesises a type if needed next to `[]` or `&`. */
function inGroup(type: string): string {
  return / [|&] /.test(type) && !/^\{[^]*\}$/.test(type) ? `(${type})` : type
}
