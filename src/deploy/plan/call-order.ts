import type { JsonSchema, MethodDescriptor } from '../../service/index.ts'
import { isSameJson } from './compatibility/accepts.ts'
import { incompatibilities } from './compatibility/incompatibilities.ts'

/*
 * Orders the rollouts of services that call each other, so that no call meets an instance that lacks what it needs. A service that gains a
 * method or a parameter goes before its callers, and one that loses some goes after them.
 */

/** A TypeScript service that gets other code. Its methods are undefined if they cannot be determined. */
export interface ChangedContract {
  service: string
  before: readonly MethodDescriptor[] | undefined
  after: readonly MethodDescriptor[] | undefined
}

export interface CallOrderInput {
  changed: readonly ChangedContract[]
  /** The services that get other code, or are new. */
  callers: readonly string[]
  /** Whether calls were seen, or the caller's source names the service or, if given, its method. */
  isKnownToCall(caller: string, service: string, method?: string): boolean
  /** Returns the services that must change before one for other reasons. */
  predecessorsOf(service: string): readonly string[]
  isRollback: boolean
}

/** `second` starts to change once `first` has finished. */
export interface Precedence {
  first: string
  second: string
  /** The one that is called. */
  callee: string
}

export interface CallOrder {
  precedences: Precedence[]
  /** Those that were needed, but contradict another. */
  conflicts: Precedence[]
}

interface Candidate extends Precedence {
  /** 0 if the schemas and the calls both ask for it, 1 if only the schemas do, and 2 if only the calls do. */
  rank: number
}

export function callOrder(input: CallOrderInput): CallOrder {
  const candidates = input.changed.flatMap((contract) => candidatesFor(contract, input))
  const isOpposed = (one: Candidate): boolean =>
    candidates.some(({ first, second, rank }) => first === one.second && second === one.first && rank === one.rank)

  const order: CallOrder = { precedences: [], conflicts: [] }
  for (const candidate of candidates.toSorted((a, b) => a.rank - b.rank)) {
    const { rank, ...precedence } = candidate
    const { first, second } = precedence

    // With no order, both change together, and a call waits for a method that is about to exist.
    if (isOpposed(candidate) || precedes(second, first, order.precedences, input)) {
      if (rank === 0) order.conflicts.push(precedence)
    } else if (!order.precedences.some((each) => each.first === first && each.second === second))
      order.precedences.push(precedence)
  }
  return order
}

function candidatesFor(contract: ChangedContract, input: CallOrderInput): Candidate[] {
  const { service: callee } = contract
  const { gained, lost, isOpaque } = differences(contract)

  return input.callers.flatMap((caller): Candidate[] => {
    if (caller === callee) return []

    const isCaller = input.isKnownToCall(caller, callee)
    const calleeFirst = { first: callee, second: caller, callee }
    const callerFirst = { first: caller, second: callee, callee }
    const usesLost = lost.some((method) => input.isKnownToCall(caller, callee, method))

    if (usesLost) return [{ ...callerFirst, rank: 0 }, ...(gained.length > 0 ? [{ ...calleeFirst, rank: 0 }] : [])]
    if (gained.length > 0 && lost.length > 0 && input.isRollback) return [{ ...callerFirst, rank: isCaller ? 0 : 1 }]
    if (gained.length > 0) return [{ ...calleeFirst, rank: isCaller ? 0 : 1 }]
    if (lost.length > 0) return [{ ...callerFirst, rank: isCaller ? 0 : 1 }]
    return isOpaque && isCaller ? [{ ...(input.isRollback ? callerFirst : calleeFirst), rank: 2 }] : []
  })
}

/** Whether `service` changes before `other`, directly or through other services. */
function precedes(service: string, other: string, precedences: readonly Precedence[], input: CallOrderInput): boolean {
  const earlier = new Set([other])
  for (const each of earlier) {
    for (const name of input.predecessorsOf(each)) earlier.add(name)
    for (const { first, second } of precedences) if (second === each) earlier.add(first)
  }
  return earlier.has(service)
}

/** Returns the methods that gain or lose something. `isOpaque` says that a change may not show, because a schema is missing. */
function differences({ before, after }: ChangedContract): { gained: string[]; lost: string[]; isOpaque: boolean } {
  if (!before || !after) return { gained: [], lost: [], isOpaque: true }

  const broken = incompatibilities(before, after, () => []).breaking.map(({ method }) => method)
  return {
    gained: methodsWithMore(after, before),
    lost: [...new Set([...methodsWithMore(before, after), ...broken])],
    isOpaque: after.some(({ params, result, item }) => !params || !(result ?? item)),
  }
}

/** Returns those of `methods` that the others lack, or that have a field, a value or a caller which the others lack. */
function methodsWithMore(methods: readonly MethodDescriptor[], others: readonly MethodDescriptor[]): string[] {
  return methods.flatMap((method) => {
    const other = others.find(({ name }) => name === method.name)
    if (!other) return method.name

    const isSame = isSameJson(partsOf(method), partsOf(other))
    const hasMoreCallers = other.callers && (method.callers?.some((name) => !other.callers?.includes(name)) ?? true)
    const hasMore = !isSame && !new Set(featuresOf(partsOf(method))).isSubsetOf(new Set(featuresOf(partsOf(other))))
    return hasMore || hasMoreCallers ? method.name : []
  })
}

function partsOf({ params, result, item }: MethodDescriptor): Record<string, JsonSchema | undefined> {
  return { params, result, item }
}

/** Lists the properties and the allowed values in some schemas, each with its path. */
function featuresOf(value: unknown, path = ''): string[] {
  if (Array.isArray(value)) return value.flatMap((each) => featuresOf(each, path))
  if (typeof value !== 'object' || value === null) return []

  return Object.entries(value).flatMap(([key, inner]: [string, unknown]) => {
    if (key === 'enum' || key === 'const') return [inner].flat().map((each) => `${path}=${JSON.stringify(each)}`)
    if (key !== 'properties' || typeof inner !== 'object' || inner === null) return featuresOf(inner, `${path}/${key}`)
    return Object.entries(inner).flatMap(([name, schema]) => [
      `${path}.${name}`,
      ...featuresOf(schema, `${path}.${name}`),
    ])
  })
}
