/*
 * Decides what a service may send, for every path: parameters, results, stream items, events and the values of tasks. The result consists of
 * JSON's types only, so it arrives unchanged. python/layers/_values.py does the same for Python.
 */
import { messageOf } from '../base/errors.ts'
import { cutText } from '../base/text/cut-text.ts'
import { RPC_LIMITS } from './jsonrpc/index.ts'
import { problemOfObject, problemOfPrimitive } from './unsendable.ts'

export interface ValueRules {
  /** Begins the path in an error. */
  readonly root: string
  readonly depthMax: number
  /**
   * Set for the input of a handler. It cannot have keys that pollute a prototype when they are merged. Its arrays cannot have `undefined`,
   * because the handler's type would not show the `null` that arrives.
   */
  readonly isInput: boolean
  /** Set inside a class instance. Its functions are its behaviour, so they stay behind like the methods of its prototype. */
  readonly isInInstance?: true
}

export const PARAMS: ValueRules = { root: 'params', depthMax: RPC_LIMITS.depthMax, isInput: true }
/** Tasks, events and signals are sent inside the parameters of another call. */
export const TASK_PARAMS: ValueRules = { ...PARAMS, depthMax: PARAMS.depthMax - 1 }
export const DATA: ValueRules = { ...TASK_PARAMS, root: 'data' }
/** Python's JSON parser overflows its stack near 1,000 levels. */
export const RESULT: ValueRules = { root: 'result', depthMax: 500, isInput: false }
export const ITEM: ValueRules = { ...RESULT, root: 'item' }
export const STORED: ValueRules = { ...RESULT, root: 'value' }

const PATH_KEYS_MAX = 12
const KEY_CHARACTERS_MAX = 60

/**
 * Returns a value as it will arrive. `undefined` becomes null, and dates and objects with `toJSON` are converted.
 * @param errorOf receives a sentence with the path, the cause and the fix. It contains keys, but no values
 * @param isShared whether the receiver may be in this process. It then gets a copy. Otherwise, only the parts that change are copied
 */
export function sendable(
  value: unknown,
  rules: ValueRules,
  errorOf: (problem: string) => Error,
  isShared = false,
): unknown {
  try {
    const sent = convert(value, '', rules.depthMax, rules) ?? null
    return isShared ? copyOf(sent) : sent
  } catch (error) {
    throw errorOf(Refusal.of(error).sentence(rules))
  }
}

type Key = string | number

/** Each container adds itself while the refusal passes, so that a valid value needs neither paths nor a search for cycles. */
class Refusal extends Error {
  readonly #steps: { container: object; key: Key }[] = []

  /** A getter or a `toJSON` method may throw. */
  static of(error: unknown): Refusal {
    return error instanceof Refusal ? error : new Refusal(`cannot be read: ${messageOf(error)}`)
  }

  within(container: object, key: Key): this {
    this.#steps.unshift({ container, key })
    return this
  }

  sentence({ root, depthMax }: ValueRules): string {
    const keys = this.#steps.map(({ key }) => key)
    if (this.message !== TOO_DEEP) return `${pathOf(root, keys)} ${this.message}`

    const containers = this.#steps.map(({ container }) => container)
    const repeated = containers.findIndex((container, at) => containers.indexOf(container) < at)
    if (repeated === -1)
      return `${pathOf(root, keys)} is nested more than ${depthMax} levels deep. Send a flat list, with IDs for the parents`

    const first = pathOf(root, keys.slice(0, containers.indexOf(containers[repeated] as object)))
    return `${pathOf(root, keys.slice(0, repeated))} is a circular reference to ${first}. Send only the fields that the receiver needs`
  }
}

const TOO_DEEP = 'too deep'

function pathOf(root: string, keys: readonly Key[]): string {
  const parts = keys.slice(0, PATH_KEYS_MAX).map((key) => {
    if (typeof key === 'number') return `[${key}]`
    const name = cutText(key, KEY_CHARACTERS_MAX)
    return /^[\w$]+$/.test(name) ? `.${name}` : `[${JSON.stringify(name)}]`
  })
  return `${root}${parts.join('')}${keys.length > PATH_KEYS_MAX ? '…' : ''}`
}

type Members = Record<string, unknown>

/** Most parts of a value pass this test, which is much cheaper than a call of {@link convert}. */
function isScalar(value: unknown): boolean {
  if (typeof value === 'number') return Number.isFinite(value)
  return typeof value === 'string' || typeof value === 'boolean' || value === null
}

/** @param levels how many more levels of objects and arrays are allowed */
function convert(provided: unknown, key: Key, levels: number, rules: ValueRules): unknown {
  if (provided === undefined || isScalar(provided)) return provided

  const hasToJson = typeof (provided as Members)['toJSON'] === 'function'
  const value = hasToJson ? jsonOf(provided as WithToJson, key) : provided
  if (typeof value !== 'object' || value === null) {
    if (value === undefined || isScalar(value)) return value
    if (typeof value === 'function' && rules.isInInstance) return undefined
    throw new Refusal(problemOfPrimitive(value))
  }

  if (levels === 0) throw new Refusal(TOO_DEEP)
  if (Array.isArray(value)) return itemsOf(value, levels - 1, rules)

  if (value.constructor === Object && !hasToJson) return membersOf(value, value as Members, levels - 1, rules)

  const problem = problemOfObject(value)
  if (problem !== undefined) throw new Refusal(problem)

  const isInstance = hasToJson || (Object.getPrototypeOf(value) ?? Object.prototype) !== Object.prototype
  const inside: ValueRules = isInstance && !rules.isInInstance ? { ...rules, isInInstance: true } : rules
  return membersOf(provided as object, { ...value }, levels - 1, inside)
}

interface WithToJson {
  toJSON(key: string): unknown
}

function jsonOf(value: WithToJson, key: Key): unknown {
  // A Buffer would become an object with an array of numbers.
  if (ArrayBuffer.isView(value)) throw new Refusal(problemOfObject(value))

  if (value instanceof Date) {
    if (Number.isNaN(value.getTime())) throw new Refusal('is an invalid Date. Send a valid one, or null')
    // The built-in `toJSON` only adds a slow detour.
    if (value.toJSON === Date.prototype.toJSON) return value.toISOString()
  }

  const json = value.toJSON(String(key))
  return json instanceof Date && json !== value ? jsonOf(json, key) : json
}

function itemsOf(items: readonly unknown[], levels: number, rules: ValueRules): readonly unknown[] {
  let copy = items.constructor === Array ? undefined : Array.from(items)
  let at = 0
  try {
    for (; at < items.length; at++) {
      const item = items[at]
      if (isScalar(item)) continue

      const sent = convert(item, at, levels, rules)
      if (item === undefined && rules.isInput) throw new Refusal('is undefined, which would arrive as null. Send null')
      if (sent !== item || sent === undefined) (copy ??= Array.from(items))[at] = sent ?? null
    }
  } catch (error) {
    throw Refusal.of(error).within(items, at)
  }
  return copy ?? items
}

/** @param source the object that has supplied the members */
function membersOf(source: object, members: Members, levels: number, rules: ValueRules): Members {
  let copy: Members | undefined
  let current = ''
  try {
    for (const key in members) {
      current = key
      const member = members[key]
      if (rules.isInput && (key === '__proto__' || key === 'constructor')) checkKey(key, member)
      if (isScalar(member) || !Object.prototype.hasOwnProperty.call(members, key)) continue

      const sent = convert(member, key, levels, rules)
      if (sent !== member) (copy ??= { ...members })[key] = sent
    }
  } catch (error) {
    throw Refusal.of(error).within(source, current)
  }
  return copy ?? members
}

/** Does what `JSON.stringify` and `JSON.parse` would do to a converted value, in a fraction of their time. */
function copyOf(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value === 0 ? 0 : value
  if (Array.isArray(value)) return value.map(copyOf)

  let copy: Members = {}
  for (const key of Object.keys(value)) {
    const member = copyOf((value as Members)[key])
    if (member === undefined) continue

    // An assignment to this key would replace the prototype.
    if (key === '__proto__') copy = { ...copy, [key]: member }
    else copy[key] = member
  }
  return copy
}

/** These are the two ways in which a careless deep merge reaches `Object.prototype`. */
function checkKey(key: string, member: unknown): void {
  const fix = 'because merging it could pollute a prototype. Rename the key, or send the object as a list of entries'
  if (key === '__proto__') throw new Refusal(`is not allowed, ${fix}`)
  if (typeof member === 'object' && member !== null && Object.hasOwn(member, 'prototype'))
    throw new Refusal(`cannot have the key "prototype", ${fix}`)
}
