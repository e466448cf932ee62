/*
 * Implements `emitDecoratorMetadata`, which esbuild lacks and which TypeORM, class-transformer and tsyringe rely on. It adds a decorator with the
 * declared types to each decorated member, and moves no line. Like other transpilers, it reads one file at a time, so an imported alias is `Object`.
 */
import { isRunnable } from './source-imports.ts'
import { type SourceToken, tokensOf } from './source-tokens.ts'

const MODIFIER =
  /^(export|default|abstract|public|private|protected|static|readonly|override|declare|async|accessor|get|set|\*)$/
const NAME = /^[\p{ID_Start}_$]/u
/** A type goes on after these tokens, and before those below, even on another line. */
const OPEN_ENDED = /^([:|&.<,?]|=>?|keyof|typeof|readonly|new|extends|is)$/
const CONTINUING = /^([|&.]|=>)$/
const KEYWORDS: Readonly<Record<string, string>> = {
  string: 'String',
  number: 'Number',
  boolean: 'Boolean',
  true: 'Boolean',
  false: 'Boolean',
  bigint: 'BigInt',
  symbol: 'Symbol',
  ReadonlyArray: 'Array',
  ...Object.fromEntries(['any', 'unknown', 'object', 'this'].map((name) => [name, 'Object'])),
  ...Object.fromEntries(['void', 'undefined', 'null', 'never'].map((name) => [name, 'void 0'])),
}
const IMPORT = /\bimport\s+(type\s+)?(?:([\w$]+)\s*,?\s*)?(?:\{([^}]*)\}|\*\s*as\s+([\w$]+))?\s*from\s*(['"])(.+?)\5/g
const ALIAS_DEPTH_MAX = 8

/** Only the running code can tell whether a name is a class, an enum or neither. */
const HELPERS = `
function __designMetadata(entries: object) {
  return (target: object, key?: unknown) => { for (const [name, value] of Object.entries(entries)) (Reflect as any).metadata?.(name, value)(target, key) }
}
function __designType(read: () => any) {
  try {
    const value = read()
    if (typeof value === 'function') return value
    const kinds = new Set(Object.entries(value).filter(([name]) => Number.isNaN(Number(name))).map(([, member]) => typeof member))
    return kinds.size !== 1 ? Object : kinds.has('string') ? String : kinds.has('number') ? Number : Object
  } catch { return Object }
}
`

/** @param isNullStrict whether `strictNullChecks` is on, with which `string | null` is `Object` */
export function withDecoratorMetadata(path: string, source: string, isNullStrict: boolean): string {
  if (!/(^|[\s(])@[A-Za-z_$]/.test(source)) return source

  const types = new DeclaredTypes(path, source, isNullStrict)
  const additions = types.metadata().sort((a, b) => b.at - a.at)
  if (additions.length === 0) return source

  let text = source
  for (const { at, entries } of additions)
    text = `${text.slice(0, at)} @__designMetadata({ ${entries} })${text.slice(at)}`
  return text + HELPERS + types.addedImports()
}

/** All positions are indexes of tokens, and each range excludes its end. */
class DeclaredTypes {
  readonly #path: string
  readonly #source: string
  readonly #isNullStrict: boolean
  readonly #tokens: SourceToken[]
  /** The modules whose names are used, each imported again as a namespace, because a name may be only a type. */
  readonly #modules: string[] = []

  constructor(path: string, source: string, isNullStrict: boolean) {
    this.#path = path
    this.#source = source
    this.#isNullStrict = isNullStrict
    this.#tokens = tokensOf(source)
  }

  /** Returns the metadata of each decorated member, with the position in the source after its last decorator, which is the first to run. */
  metadata(): { at: number; entries: string }[] {
    const properties: { at: number; entries: string }[] = []
    /** By the opening parenthesis. The decorators of parameters come last in the source, and so replace that of the method. */
    const methods = new Map<number, number>()

    for (let index = 0; index < this.#tokens.length; index++) {
      if (this.#text(index) !== '@' || !NAME.test(this.#text(index + 1))) continue

      const next = this.#afterDecorator(index)
      const at = this.#tokens[next - 1]?.end as number
      const { parent } = this.#tokens[index] as SourceToken
      const member = this.#text(parent) === '(' ? parent : this.#text(next) === '@' ? undefined : this.#afterName(next)
      if (member === undefined) continue

      if (this.#text(member) === '(') methods.set(member, at)
      else properties.push({ at, entries: `'design:type': ${this.#annotation(member) ?? 'Object'}` })
    }
    return [...properties, ...[...methods].map(([open, at]) => ({ at, entries: this.#signature(open) }))]
  }

  addedImports(): string {
    return this.#modules
      .map((name, index) => `import * as __designModule${index} from ${JSON.stringify(name)}\n`)
      .join('')
  }

  #text(index: number): string {
    return this.#tokens[index]?.text ?? ''
  }

  /** Steps over one token, or over the brackets or type arguments that it opens. */
  #after(index: number): number {
    if (this.#text(index) !== '<') {
      const last = this.#tokens[index]?.last ?? index
      // The parts of a template each close one placeholder and open the next.
      return last > index && this.#text(last).endsWith('${') ? this.#after(last) : last + 1
    }

    let next = index + 1
    while (next < this.#tokens.length && this.#text(next) !== '>') next = this.#after(next)
    return next + 1
  }

  #afterDecorator(index: number): number {
    let next = index + 2
    while (this.#text(next) === '.') next += 2
    if (this.#text(next) === '<') next = this.#after(next)
    return this.#text(next) === '(' ? this.#after(next) : next
  }

  /** Returns what follows a member's name, or for a class, the parameters of its constructor. */
  #afterName(start: number): number | undefined {
    let index = start
    const isModifier = (): boolean => MODIFIER.test(this.#text(index)) && !/^[(:?!=;<}]$/.test(this.#text(index + 1))
    while (isModifier()) index++
    if (this.#text(index) === 'class' && !/^[(:?!=;]$/.test(this.#text(index + 1))) return this.#constructorOf(index)

    index = this.#after(index)
    if (/^[?!]$/.test(this.#text(index))) index++
    return this.#text(index) === '<' ? this.#after(index) : index
  }

  #constructorOf(keyword: number): number | undefined {
    let body = keyword
    while (body < this.#tokens.length && this.#text(body) !== '{') body = this.#after(body)

    const name = this.#tokens.findLastIndex(
      ({ text, parent }, index) =>
        text === 'constructor' && parent === body && this.#text(index + 1) === '(' && this.#text(index - 1) !== '.',
    )
    return name < 0 ? undefined : name + 1
  }

  #signature(open: number): string {
    const close = this.#after(open)
    const parameters = this.#split(open + 1, close - 1, ',')
      .filter(([start]) => this.#text(start) !== 'this')
      .map(([start, end]) => this.#parameter(start, end))
    const list = `'design:paramtypes': [${parameters.join(', ')}]`
    if (this.#text(open - 1) === 'constructor') return list

    const result = this.#annotation(close)
    if (this.#text(open - 2) === 'get') return `'design:type': ${result ?? 'Object'}, ${list}`
    if (this.#text(open - 2) === 'set') return `'design:type': ${parameters[0]}, ${list}`

    const isAsync = this.#text(open - 2) === 'async'
    return `'design:type': Function, ${list}, 'design:returntype': ${result ?? (isAsync ? 'Promise' : 'void 0')}`
  }

  #parameter(start: number, end: number): string {
    let index = start
    while (index < end && !/^[:=]$/.test(this.#text(index))) index = this.#after(index)
    if (this.#text(index) !== ':') return 'Object'

    const last = this.#endOfType(index + 1)
    const isRest = this.#text(index - 2) === '...' && this.#text(last - 2) === '['
    return this.#valueOf(index + 1, isRest ? last - 2 : last)
  }

  #annotation(colon: number): string | undefined {
    return this.#text(colon) === ':' ? this.#valueOf(colon + 1, this.#endOfType(colon + 1)) : undefined
  }

  #endOfType(start: number): number {
    let index = start
    for (; index < this.#tokens.length; index = this.#after(index)) {
      const { text, startsLine } = this.#tokens[index] as SourceToken
      if (/^[,;=)}@]$/.test(text)) break
      if (OPEN_ENDED.test(this.#text(index - 1)) || CONTINUING.test(text)) continue
      if (startsLine || text === '{') break
    }
    return index
  }

  #split(start: number, end: number, separator: string): [start: number, end: number][] {
    const parts: [number, number][] = []
    let from = start
    for (let index = start; index < end; index = this.#after(index)) {
      if (this.#text(index) !== separator) continue
      parts.push([from, index])
      from = index + 1
    }
    parts.push([from, end])
    return parts.filter(([first, last]) => first < last)
  }

  /** Returns the expression for the constructor that stands for a type. */
  #valueOf(start: number, end: number, depth = 0): string {
    const has = (sign: string): boolean => this.#split(start, end, sign).length > 1
    if (has('=>')) return 'Function'
    if (has('is')) return 'Boolean'
    if (has('&') || has('extends')) return 'Object'

    const members = this.#split(start, end, '|')
    const isDropped = ([first, last]: [number, number]): boolean =>
      members.length > 1 &&
      last === first + 1 &&
      (this.#isNullStrict ? /^never$/ : /^(never|null|undefined)$/).test(this.#text(first))
    const values = new Set(members.filter((each) => !isDropped(each)).map((each) => this.#member(...each, depth)))
    return values.size > 1 ? 'Object' : ([...values][0] ?? 'void 0')
  }

  #member(start: number, end: number, depth: number): string {
    const first = this.#text(start)
    const isWhole = this.#after(start) === end
    if (this.#text(end - 1) === ']')
      return isWhole || first === 'readonly' || this.#text(end - 2) === '[' ? 'Array' : 'Object'
    if (first === '(') return this.#valueOf(start + 1, end - 1, depth)
    if (/^['"`]/.test(first)) return 'String'
    if (/^[-\d]/.test(first)) return this.#text(end - 1).endsWith('n') ? 'BigInt' : 'Number'
    if (Object.hasOwn(KEYWORDS, first)) return KEYWORDS[first] as string
    if (!NAME.test(first) || first === 'typeof' || first === 'keyof' || first === 'import') return 'Object'

    let rest = ''
    for (let index = start + 1; this.#text(index) === '.'; index += 2) rest += `.${this.#text(index + 1)}`
    return this.#declared(first, depth) ?? this.#imported(first, rest) ?? `__designType(() => ${first}${rest})`
  }

  /** Resolves a name that this file declares only as a type. */
  #declared(name: string, depth: number): string | undefined {
    const declaration = (keyword: string): number =>
      this.#tokens.findIndex(
        ({ text, parent }, index) => parent < 0 && text === name && this.#text(index - 1) === keyword,
      )
    if (declaration('interface') >= 0 && declaration('class') < 0) return 'Object'

    const alias = declaration('type')
    if (alias < 0 || this.#text(alias + 1) !== '=' || depth > ALIAS_DEPTH_MAX) return undefined
    const value = this.#valueOf(alias + 2, this.#endOfType(alias + 2), depth + 1)
    // `type Role = (typeof Role)[keyof typeof Role]` names the values of a constant.
    return value === 'Object' && declaration('const') >= 0 ? undefined : value
  }

  #imported(name: string, rest: string): string | undefined {
    for (const [, isType, ofDefault, list = '', namespace, , specifier = ''] of this.#source.matchAll(IMPORT)) {
      const items = list.split(',').map((item) => item.trim().split(/\s+/))
      const item = items.find((words) => words.at(-1) === name)
      if (!item && ofDefault !== name && namespace !== name) continue
      if (isType !== undefined || item?.[0] === 'type' || !isRunnable(specifier, this.#path)) return 'Object'

      if (!this.#modules.includes(specifier)) this.#modules.push(specifier)
      const module = `__designModule${this.#modules.indexOf(specifier)}`
      const path = `${namespace === name ? '' : `.${item?.[0] ?? 'default'}`}${rest}`
      // Node.js does not find every name that a CommonJS module exports.
      return `__designType(() => ${module}${path} ?? ${module}.default${path})`
    }
    return undefined
  }
}
