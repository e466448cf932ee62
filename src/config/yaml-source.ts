import {
  type Document,
  isAlias,
  isCollection,
  isMap,
  isNode,
  isScalar,
  LineCounter,
  type Node,
  type Pair,
  parseDocument,
  visit,
  type YAMLError,
} from 'yaml'
import { findJsonError, type JsonSyntaxError, MISSING_COMMA } from '../base/json/json-text.ts'
import type { ConfigIssue, SettingOrigin } from './issue.ts'

/** Maximum length of a file, in characters. */
const CONFIG_TEXT_MAX = 64 * 1024

/** A value and its position in the file. */
export interface SourcePosition {
  value: unknown
  place: SettingOrigin
  /** Position of the key, for issues with the key itself. */
  keyPlace: SettingOrigin
  /** Returns the source text of the value or of a nested value, such as `1.10` for the number 1.1. */
  writtenAt?: (path: readonly PropertyKey[]) => string | undefined
}

export interface YamlSource {
  values: Map<string, SourcePosition>
  /** Syntax errors. If there are any, `values` is incomplete. */
  issues: ConfigIssue[]
}

/**
 * Parses a YAML 1.2 file that contains one map of plain values. Duplicate keys, anchors, aliases, tags and additional documents are reported
 * as issues: a config file needs none of them, and an alias can expand to a gigabyte.
 * @param file name shown in errors
 */
export function readYaml(text: string, file: string): YamlSource {
  const lines = new LineCounter()
  const at = (offset: number): SettingOrigin => {
    const { line, col } = lines.linePos(offset)
    return { source: file, line: Math.max(line, 1), column: Math.max(col, 1) }
  }
  const source: YamlSource = { values: new Map(), issues: [] }
  const report = (place: SettingOrigin, message: string): void => {
    source.issues.push({ place, key: undefined, message, isUnknownKey: false })
  }
  if (text.length > CONFIG_TEXT_MAX) {
    report(at(0), `the file is too large (the limit is ${CONFIG_TEXT_MAX} characters)`)
    return source
  }
  const document = parse(text, lines)
  if (!document) {
    report(at(0), 'the values are nested too deeply')
    return source
  }
  const problem = jsonErrorIn(text, file, document)
  if (problem) report(at(problem.offset), problem.message)
  else for (const error of [...document.errors, ...document.warnings]) report(at(error.pos[0]), sentence(error, text))
  if (source.issues.length > 0) return source

  reportExtras(document, (node, message) => report(at(node.range?.[0] ?? 0), message))
  const root = document.contents
  if (source.issues.length > 0 || root === null || (isScalar(root) && root.value === null)) return source
  if (!isMap(root)) {
    report(at(root.range?.[0] ?? 0), 'expected lines of the form "key: value"')
    return source
  }
  for (const pair of root.items as Pair<Node, Node | null>[]) {
    const keyPlace = at(pair.key.range?.[0] ?? 0)
    if (!isScalar(pair.key) || typeof pair.key.value !== 'string') {
      report(keyPlace, 'expected a key name')
      continue
    }
    const place = isNode(pair.value) ? at(pair.value.range?.[0] ?? 0) : keyPlace
    source.values.set(pair.key.value, {
      value: pair.value?.toJS(document) ?? null,
      place,
      keyPlace,
      writtenAt: (path) => {
        const node = isCollection(pair.value) ? pair.value.getIn(path, true) : pair.value
        return isScalar(node) ? node.source : undefined
      },
    })
  }
  return source
}

/** @returns undefined when the nesting exhausts the parser's stack */
function parse(text: string, lineCounter: LineCounter): Document.Parsed | undefined {
  try {
    const document = parseDocument(text, { lineCounter, prettyErrors: false, uniqueKeys: true, version: '1.2' })
    return document.errors.some((error) => error.code === 'RESOURCE_EXHAUSTION') ? undefined : document
  } catch (error) {
    if (error instanceof RangeError) return undefined
    throw error
  }
}

function reportExtras(document: Document.Parsed, report: (node: Node, message: string) => void): void {
  visit(document, {
    Node: (_key, node) => {
      if (isAlias(node)) report(node, `"*${node.source}" is an alias, which is not supported; write out the value`)
      else if (node.anchor) report(node, `"&${node.anchor}" is an anchor, which is not supported; remove it`)
      else if (node.tag && !node.tag.startsWith('tag:yaml.org,2002:'))
        report(node, `"${node.tag}" is an unsupported tag; remove it`)
    },
  })
}

export const MARKDOWN_FENCE =
  'this line is a Markdown code fence, not YAML; remove the fences and any text outside them'

/** Rewrites the parser's more technical messages for users. */
export function sentence(error: YAMLError, text: string): string {
  const lineStart = text.lastIndexOf('\n', error.pos[0] - 1) + 1
  if (/^[^"'#\n]*\u00A0/.test(text.slice(lineStart))) {
    return 'this line contains a non-breaking space, probably copied from a web page; replace it with a normal space'
  }
  if (/^\uFEFF? *(```|~~~)/.test(text.slice(lineStart))) return MARKDOWN_FENCE
  if (/^ *\t/.test(text.slice(lineStart))) return 'tabs are not allowed as indentation; use spaces'
  if (/^ *(?:- +)?[\w-]+:[^\s:/]/.test(text.slice(lineStart))) return 'missing space after the colon'
  if (error.code === 'DUPLICATE_KEY') return 'duplicate key'
  if (error.code === 'MULTIPLE_DOCS') return 'a second YAML document starts here; only one is allowed'
  const first = error.message.split('\n')[0] as string
  return first.replace(/\.$/, '').replace(/^[A-Z](?=[a-z])/, (letter) => letter.toLowerCase())
}

/**
 * Locates a syntax error in a file that is written as JSON. The YAML parser would report such an error at a later position. Invalid JSON is
 * still allowed if YAML reads it as intended, as with a trailing comma. `[1 2]` is rejected, because YAML would read the two numbers as one
 * string.
 */
export function jsonErrorIn(text: string, file: string, { errors }: Document): JsonSyntaxError | undefined {
  if (!/^\s*[{[]/.test(text) || !(file.endsWith('.json') || /^\s*\{\s*"/.test(text))) return undefined
  const problem = findJsonError(text)
  return errors.length > 0 || problem?.message === MISSING_COMMA ? problem : undefined
}
