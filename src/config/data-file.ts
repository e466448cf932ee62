import {
  type Document,
  isCollection,
  isNode,
  isPair,
  isScalar,
  LineCounter,
  type Node,
  parseDocument,
  type Scalar,
  visit,
} from 'yaml'
import { keepsDigits, lostDigits } from '../base/exact-number.ts'
import { jsonErrorIn, sentence } from './yaml-source.ts'

/**
 * Parses a service's configuration from YAML or JSON. Applies merge keys (`<<: *defaults`). A number with a leading zero or plus sign, such as
 * a postal code, is read as a string.
 * @param file name shown in errors
 * @throws {Error} `file:line:column: message` for invalid YAML, or for a number that would lose digits
 */
export function readDataFile(text: string, file: string): unknown {
  const lines = new LineCounter()
  const fail = (offset: number, message: string): never => {
    const { line, col } = lines.linePos(offset)
    throw new Error(`${file}:${Math.max(line, 1)}:${Math.max(col, 1)}: ${message}`)
  }
  const document = parseDocument(text, { lineCounter: lines, prettyErrors: false, merge: true })
  const syntaxError = jsonErrorIn(text, file, document)
  if (syntaxError) fail(syntaxError.offset, syntaxError.message)
  for (const error of document.errors) fail(error.pos[0], sentence(error, text))
  checkNodes(document, (node, message) => fail(node.range?.[0] ?? 0, message))
  return document.toJS()
}

/**
 * Returns the position of a value in a data file, such as `prices.yaml:3:11`.
 * @param path keys and array indexes, outermost first
 * @returns undefined if the file has no such value
 */
export function placeInDataFile(text: string, file: string, path: readonly string[]): string | undefined {
  const lines = new LineCounter()
  const node = parseDocument(text, { lineCounter: lines, merge: true }).getIn(path, true)
  if (!isNode(node) || !node.range) return undefined
  const { line, col } = lines.linePos(node.range[0])
  return `${file}:${line}:${col}`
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
      if (target && path.includes(target)) fail(node, `"*${node.source}" refers to a value that contains it`)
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
