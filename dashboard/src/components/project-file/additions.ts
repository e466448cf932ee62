/* Edits a project file by inserting or cutting text, so that its comments, layout and numbers stay exactly as they are. */
import {
  isMap,
  isPair,
  isScalar,
  isSeq,
  type ParsedNode,
  parseDocument,
  stringify,
  type YAMLMap,
  type YAMLSeq,
} from 'yaml'
import type { ServiceEdit } from '../../../../src/pushes/contract/setup.ts'

type Value = string | number | boolean | string[] | { [key: string]: Value }
type Keys = Record<string, unknown>

export interface NewDatabase {
  key: string
  /** Such as `postgres:17`. */
  database: string
  variable: string
  /** The keys of the services that get the variable. */
  clients: readonly string[]
}

/** Returns the key under which a file lists a deployed service. */
export function keyOf(text: string, project: string, service: string): string {
  const found = Object.entries(valueAt(read(text), ['services']) ?? {}).find(
    ([key, keys]) => (valueAt(keys, ['name']) ?? `${project}-${key.replaceAll('.', '-')}`) === service,
  )
  if (!found) throw new Error(`The file has no service ${service}. Choose another one.`)
  return found[0]
}

/** @throws {Error} with the cause and the fix, as do the other functions */
export function addDatabase(text: string, { key, database, variable, clients }: NewDatabase): string {
  const file = read(text)
  if (valueAt(file, ['services', key]) !== undefined)
    throw new Error(`The file already has a service ${key}. Choose another name.`)
  const places = [['env'], ...clients.flatMap((client) => ['env', 'secrets'].map((kind) => ['services', client, kind]))]
  if (places.some((place) => valueAt(file, [...place, variable]) !== undefined))
    throw new Error(`The file already sets ${variable}. Choose another variable, or remove that line first.`)
  return clients.reduce(
    (edited, client) => add(edited, ['services', client, 'env', variable], `{url:${key}}`),
    add(text, ['services', key], { database }),
  )
}

export function addHost(text: string, key: string, host: string, isCompose: boolean): string {
  const path = ['services', key, isCompose ? 'x-p2p-hosts' : 'hosts']
  if ([valueAt(read(text), path)].flat().includes(host)) throw new Error(`The file already has the host ${host}.`)
  return add(text, path, [host])
}

/** Applies the fix of a warning. */
export function applyEdits(text: string, edits: readonly ServiceEdit[]): string {
  let edited = text
  for (const edit of edits) {
    const service = ['services', edit.service]
    if (edit.path[0] === 'build' && edit.path.length > 1) edited = withBuildSettings(edited, [...service, 'build'])
    edited = add(edited, [...service, ...edit.path], 'add' in edit ? [edit.add] : edit.set)
  }
  return edited
}

/** Spells out `build: true` or `build: COMMAND`, so that a setting can be added. */
function withBuildSettings(text: string, path: readonly string[]): string {
  const build = valueAt(read(text), path)
  if (typeof build === 'string') return add(text, path, { command: build })
  return build === true ? add(text, path, {}) : text
}

/** Whether the file routes a host, as opposed to a user who has added it by hand. */
export function listsHost(text: string, host: string): boolean {
  return findHost(read(text), host) !== undefined
}

export function removeHost(text: string, host: string): string {
  const file = read(text)
  const found = findHost(file, host)
  if (!found) throw new Error(`The file no longer has the host ${host}.`)

  const { path, hosts, index } = found
  const edited = cutItem(text, parseDocument(text).getIn(path, true) as ParsedNode | undefined, index)
  const expected = withValue(file, path, () => hosts.toSpliced(index, 1))
  if (edited !== undefined && means(edited, expected)) return edited
  throw new Error(`Cannot remove ${host} from this file automatically. Edit the file under Settings.`)
}

function findHost(file: unknown, host: string): { path: string[]; hosts: unknown[]; index: number } | undefined {
  const keys = Object.keys(valueAt(file, ['services']) ?? {})
  const paths = keys.flatMap((key) => ['hosts', 'x-p2p-hosts'].map((list) => ['services', key, list]))

  for (const path of paths) {
    const hosts = [valueAt(file, path) ?? []].flat()
    const index = hosts.findIndex((each) => typeof each === 'string' && normalHost(each) === normalHost(host))
    if (index !== -1) return { path, hosts, index }
  }
  return undefined
}

/** A file may spell a host in capitals, in Unicode or with a closing slash. */
function normalHost(host: string): string {
  const url = `https://${host}`
  return (URL.canParse(url) ? new URL(url).href : url).replace(/\/$/, '')
}

function cutItem(text: string, list: ParsedNode | undefined, index: number): string | undefined {
  const replace = (start: number, end: number, added = ''): string => text.slice(0, start) + added + text.slice(end)
  if (isScalar(list)) return replace(list.range[0], list.range[1], '[]')
  if (!isSeq(list)) return undefined

  const [previous, item, next] = [-1, 0, 1].map((offset) => list.items[index + offset]?.range)
  if (!item) return undefined

  if (list.flow) {
    if (next) return replace(item[0], next[0])
    return previous ? replace(previous[1], item[1]) : replace(list.range[0], list.range[1], '[]')
  }

  // A key without any item would be null. Its empty list must be indented further than a dash has to be.
  if (!previous && !next) return replace(list.range[0], item[1], '  []')

  const lineStart = text.lastIndexOf('\n', item[0]) + 1
  const lineEnd = text.indexOf('\n', item[1]) + 1 || text.length
  return replace(lineStart, lineEnd)
}

function means(text: string, expected: unknown): boolean {
  return parseDocument(text).errors.length === 0 && JSON.stringify(read(text)) === JSON.stringify(expected)
}

/** Sets a key, or appends to a list. Anchors could make the insertion mean something else, so its result is checked. */
function add(text: string, path: readonly string[], value: Value): string {
  const edited = insert(text, parseDocument(text).contents, path, value)
  const expected = withValue(read(text), path, (old) => (Array.isArray(value) ? [old ?? [], value].flat() : value))
  if (edited !== undefined && means(edited, expected)) return edited
  throw new Error(`Cannot add ${path.join('.')} to this file automatically. Edit the file under Settings.`)
}

function insert(text: string, node: ParsedNode | null, path: readonly string[], value: Value): string | undefined {
  const [key, ...rest] = path
  if (key === undefined) {
    if (isSeq(node) && Array.isArray(value))
      return append(text, node, `${node.flow ? '' : '- '}${flow(value).slice(1, -1)}`)
    if (!isScalar(node)) return undefined

    const replacement = Array.isArray(value) ? [String(node.value), ...value] : value
    return text.slice(0, node.range[0]) + flow(replacement) + text.slice(node.range[1])
  }
  if (!isMap(node)) return undefined
  const pair = node.items.find((each) => isScalar(each.key) && each.key.value === key)
  if (pair) return insert(text, pair.value, rest, value)
  return append(text, node, flow(path.reduceRight<Value>((inner, name) => ({ [name]: inner }), value)).slice(2, -2))
}

function append(text: string, node: YAMLMap.Parsed | YAMLSeq.Parsed, entry: string): string {
  const [start, end] = node.range
  const at = (index: number, added: string): string => text.slice(0, index) + added + text.slice(index)
  if (node.flow) {
    const item = node.items.at(-1)
    const last = isPair<ParsedNode, ParsedNode | null>(item) ? (item.value ?? item.key) : item
    return last ? at(last.range[1], `, ${entry}`) : at(start + 1, entry)
  }
  const indent = ' '.repeat(start - text.lastIndexOf('\n', start) - 1)
  const lineBreak = text.includes('\r\n') ? '\r\n' : '\n'
  const next = text.indexOf('\n', text.slice(0, end).trimEnd().length) + 1
  return next === 0 ? text + lineBreak + indent + entry : at(next, indent + entry + lineBreak)
}

function flow(value: Value): string {
  if (Array.isArray(value)) return `[${value.map(flow).join(', ')}]`
  if (typeof value === 'string') return /^[\w./-]+$/.test(value) ? stringify(value).trim() : JSON.stringify(value)
  if (typeof value !== 'object') return String(value)
  return `{ ${Object.entries(value)
    .map(([key, inner]) => `${flow(key)}: ${flow(inner)}`)
    .join(', ')} }`
}

function read(text: string): unknown {
  const document = parseDocument(text, { merge: true })
  if (document.errors.length > 0) throw new Error('The file is not valid YAML. Correct it under Settings.')
  return document.toJS()
}

function valueAt(value: unknown, path: readonly string[]): unknown {
  return path.reduce((outer, key) => (outer && Object.hasOwn(outer, key) ? (outer as Keys)[key] : undefined), value)
}

function withValue(current: unknown, [key, ...rest]: readonly string[], change: (old: unknown) => unknown): unknown {
  if (key === undefined) return change(current)
  return { ...(current as Keys), [key]: withValue(valueAt(current, [key]), rest, change) }
}
