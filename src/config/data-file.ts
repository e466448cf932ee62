import {
  type Document,
  isAlias,
  isCollection,
  isMap,
  isNode,
  isPair,
  isScalar,
  isSeq,
  LineCounter,
  type Node,
  parseDocument,
  type Scalar,
  visit,
} from 'yaml'
import { keepsDigits, lostDigits } from '../base/json/exact-number.ts'
import { jsonErrorIn, MARKDOWN_FENCE, sentence } from './yaml-source.ts'

/** Limits on aliases, each of which costs a search of the file and may stand for any number of values. */
const ALIASES_MAX = 1_000
const VALUES_MAX = 500_000

/**
 * A YAML or JSON file that a user has written. Merge keys (`<<: *defaults`) are applied. A number with a leading zero or plus sign, such as a
 * postal code, is read as a string.
 */
export class DataFile {
  readonly value: unknown
  readonly #file: string
  readonly #lines = new LineCounter()
  readonly #document: Document

  /**
   * @param file name shown in errors
   * @throws {Error} `file:line:column: message` for invalid YAML, or for a number that would lose digits
   */
  constructor(text: string, file: string) {
    this.#file = file
    const fail = (offset: number, message: string): never => {
      throw new Error(`${this.#place(offset)}: ${message}`)
    }
    const failAt = (node: Node, message: string): never => fail(node.range?.[0] ?? 0, message)
    const document = parseDocument(text, { lineCounter: this.#lines, prettyErrors: false, merge: true })
    const syntaxError = jsonErrorIn(text, file, document)
    if (syntaxError) fail(syntaxError.offset, syntaxError.message)
    // Text before a Markdown fence causes the first error, but the fence explains it.
    const fenceOffset = document.errors.length > 0 ? text.search(/^```/m) : -1
    if (fenceOffset !== -1) fail(fenceOffset, MARKDOWN_FENCE)
    for (const error of document.errors) fail(error.pos[0], sentence(error, text))
    checkAliases(document, failAt)
    checkNodes(document, failAt)
    this.#document = document
    this.value = document.toJS({ maxAliasCount: -1 })
  }

  /**
   * Returns the position of a value, such as `prices.yaml:3:11`. That of a map or list is the position of its key.
   * @param path keys and array indexes, outermost first
   * @returns undefined if the file has no such value
   */
  placeOf(path: readonly string[]): string | undefined {
    const { key, value } = this.#find(path) ?? {}
    const node = isScalar(value) || !isNode(key) ? value : key
    return isNode(node) && node.range ? this.#place(node.range[0]) : undefined
  }

  /** Returns the position of a value, or of its nearest parent that the file has. */
  nearestPlace(path: readonly string[]): string {
    return this.placeOf(path) ?? (path.length > 0 ? this.nearestPlace(path.slice(0, -1)) : this.#place(0))
  }

  /** Returns a scalar as it is written. */
  sourceOf(path: readonly string[]): string | undefined {
    const node = this.#resolved(this.#find(path)?.value)
    return isScalar(node) ? node.source : undefined
  }

  /** Whether a value is written at this path itself, and not reached through an alias or a merge key. */
  isWrittenAt(path: readonly string[]): boolean {
    return this.#document.hasIn(path)
  }

  /** Whether an alias refers to a value, or to a part of it. */
  isAliased(path: readonly string[]): boolean {
    const { value } = this.#find(path) ?? {}
    const [start = 0, end = 0] = (isNode(value) && value.range) || []
    let isFound = false
    visit(this.#document, {
      Alias: (_key, alias) => {
        const [offset = -1] = alias.resolve(this.#document)?.range ?? []
        isFound ||= offset >= start && offset < end
      },
    })
    return isFound
  }

  #place(offset: number): string {
    const { line, col } = this.#lines.linePos(offset)
    return `${this.#file}:${Math.max(line, 1)}:${Math.max(col, 1)}`
  }

  #find(path: readonly string[]): Entry | undefined {
    let entry: Entry | undefined = { value: this.#document.contents }
    for (const key of path) entry &&= this.#child(entry.value, key)
    return entry
  }

  #child(parent: unknown, key: string): Entry | undefined {
    const node = this.#resolved(parent)
    if (isSeq(node)) return node.items[Number(key)] === undefined ? undefined : { value: node.items[Number(key)] }
    if (!isMap(node)) return undefined
    const named = (name: string) => node.items.find((pair) => isScalar(pair.key) && pair.key.source === name)
    const merged = named('<<')?.value
    const sources: unknown[] = isSeq(merged) ? merged.items : [merged]
    return (
      named(key) ??
      (sources.map((source) => source && this.#child(source, key)).find((entry) => entry) as Entry | undefined)
    )
  }

  #resolved(node: unknown): unknown {
    return isAlias(node) ? node.resolve(this.#document) : node
  }
}

interface Entry {
  key?: unknown
  value: unknown
}

/** Rejects aliases that expand to more than a file could hold. The library's own limit does not count merge keys. */
function checkAliases(document: Document, fail: (node: Node, message: string) => never): void {
  const sizes = new Map<string, number>()
  let aliases = 0
  const sizeOf = (node: unknown): number => {
    if (isPair(node)) return sizeOf(node.key) + sizeOf(node.value)
    if (!isNode(node)) return 0
    if (isAlias(node)) {
      if (++aliases > ALIASES_MAX) fail(node, `there are more than ${ALIASES_MAX} aliases; remove some`)
      return sizes.get(node.source) ?? 0
    }
    const size = isCollection(node) ? node.items.reduce((sum: number, item) => sum + sizeOf(item), 1) : 1
    if (size > VALUES_MAX && aliases > 0)
      fail(node, `aliases expand to more than ${VALUES_MAX} values; remove the nested aliases`)
    if (node.anchor) sizes.set(node.anchor, size)
    return size
  }
  sizeOf(document.contents)
}

/** Tags for plain JSON types. Other tags, such as `!!binary` and `!Ref`, produce values that JSON cannot represent. */
const PLAIN_TAG = /^tag:yaml\.org,2002:(?:str|int|float|bool|null|map|seq)$/

/**
 * Rejects values that would not reach the service as written. Also converts two kinds of number to strings: numeric keys, and numbers in a
 * form that JSON does not allow.
 */
function checkNodes(document: Document, fail: (node: Node, message: string) => never): void {
  const isLikeJson = isCollection(document.contents) && document.contents.flow === true
  const checkTag = (node: Node): void => {
    if (node.tag && !PLAIN_TAG.test(node.tag))
      fail(node, `"${node.tag.replace(/^tag:.*:/, '!!')}" is an unsupported tag; remove it`)
  }
  visit(document, {
    Collection: (_key, node) => checkTag(node),
    Alias: (_key, node, path) => {
      const target = node.resolve(document)
      if (!target) fail(node, `"*${node.source}" refers to no anchor; define "&${node.source}" above it`)
      if (path.includes(target)) fail(node, `"*${node.source}" refers to a value that contains it`)
    },
    Scalar: (key, node, path) => {
      checkTag(node)
      if (isLikeJson && node.type === 'PLAIN' && /(?:^|\s)\/[/*]/.test(node.source ?? '')) {
        fail(node, 'JSON does not allow comments; remove this comment, or start it with #')
      }
      if (typeof node.value !== 'number' || node.source === undefined) return
      if (key === 'key' || /^(\+|-?0)\d/.test(node.source)) node.value = node.source
      else if (!keepsNumber(node)) fail(node, `${nameOf(path.at(-1))}${lostDigits(node.source)}`)
    },
  })
}

/** Hexadecimal and octal numbers are integers. JSON cannot represent `.inf` or `.nan`. */
function keepsNumber({ value, source = '' }: Scalar): boolean {
  return /^0[xo]/.test(source) ? Number.isSafeInteger(value) : keepsDigits(source)
}

function nameOf(parent: unknown): string {
  return isPair(parent) && isScalar(parent.key) ? `${String(parent.key.value)}: ` : ''
}
