/* Adds to a project file by inserting text, so that its comments, layout and numbers stay exactly as they are. */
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

type Value = string | string[] | { [key: string]: Value }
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

/** Sets a new key, or appends to a list. Anchors could make the insertion mean something else, so its result is checked. */
function add(text: string, path: readonly string[], value: Value): string {
  const edited = insert(text, parseDocument(text).contents, path, value)
  const expected = JSON.stringify(withValue(read(text), path, value))
  if (edited !== undefined && parseDocument(edited).errors.length === 0 && JSON.stringify(read(edited)) === expected)
    return edited
  throw new Error(`Cannot add ${path.join('.')} to this file automatically. Edit the file under Settings.`)
}

function insert(text: string, node: ParsedNode | null, path: readonly string[], value: Value): string | undefined {
  const [key, ...rest] = path
  if (key === undefined) {
    if (!Array.isArray(value)) return undefined
    if (isSeq(node)) return append(text, node, `${node.flow ? '' : '- '}${flow(value).slice(1, -1)}`)
    if (!isScalar(node)) return undefined
    return text.slice(0, node.range[0]) + flow([String(node.value), ...value]) + text.slice(node.range[1])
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

function withValue(current: unknown, [key, ...rest]: readonly string[], value: Value): unknown {
  if (key === undefined) return Array.isArray(value) ? [current ?? [], value].flat() : value
  return { ...(current as Keys), [key]: withValue(valueAt(current, [key]), rest, value) }
}
