import type { JsonSchema, MethodDescriptor } from '../../service/index.ts'
import { isSameJson } from './compatibility/accepts.ts'
import { incompatibilities, methodNamed } from './compatibility/incompatibilities.ts'
import { type BrokenMethod, taskChanges } from './compatibility/task-changes.ts'

/*
 * Orders the rollouts of services that call each other, so that no call meets an instance that lacks what it needs. A service that gains a
 * method or a parameter goes before its callers, and one that loses some goes after them.
 *
 * Events are stored, so a subscriber that needs more goes after its publishers, and one that needs less goes before them.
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
  /** Returns the services whose events were seen to reach a method or, without one, any method of the service. */
  publishersOf(service: string, method?: string): readonly string[]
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
  /** Set if `first` may publish events of which `second` will need a new form. */
  isForEvents?: true
}

export interface CallOrder {
  precedences: Precedence[]
  /** Those that were needed, but contradict another. */
  conflicts: Precedence[]
}

interface Candidate extends Precedence {
  rank: number
}

/** What asks for an order. Where two orders contradict each other, the lower rank wins. */
const RANK = {
  schemasAndUse: 0,
  /** A subscriber needs more, and its publishers are unknown. */
  eventSchemas: 1,
  schemas: 2,
  calls: 3,
  events: 4,
} as const

export function callOrder(input: CallOrderInput): CallOrder {
  const candidates = input.changed.flatMap((contract) => [
    ...eventCandidates(contract, input),
    ...candidatesFor(contract, input),
  ])
  const isOpposed = (one: Candidate): boolean =>
    candidates.some(({ first, second, rank }) => first === one.second && second === one.first && rank === one.rank)

  const order: CallOrder = { precedences: [], conflicts: [] }
  for (const candidate of candidates.toSorted((a, b) => a.rank - b.rank)) {
    const { rank, ...precedence } = candidate
    const { first, second } = precedence

    // With no order, both change together, and a call waits for a method that is about to exist.
    if (isOpposed(candidate) || precedes(second, first, order.precedences, input)) {
      // Without its order, the change of an event is refused.
      if (rank === RANK.schemasAndUse && !precedence.isForEvents) order.conflicts.push(precedence)
    } else if (!order.precedences.some((each) => each.first === first && each.second === second))
      order.precedences.push(precedence)
  }
  return order
}

function eventCandidates({ service, before, after }: ChangedContract, input: CallOrderInput): Candidate[] {
  const others = input.callers.filter((caller) => caller !== service)
  const publisherFirst = (first: string, rank: number): Candidate => ({
    first,
    second: service,
    callee: service,
    isForEvents: true,
    rank,
  })

  // The schemas are compared when its rollout begins, and then it is too late to order anything.
  if (!before || !after) {
    const publishers = input.isRollback ? [] : input.publishersOf(service)
    return others.flatMap((other) => (publishers.includes(other) ? publisherFirst(other, RANK.events) : []))
  }

  const publishersOf = ({ names }: BrokenMethod): { publishers: string[]; isSeen: boolean } => {
    const seen = names.flatMap((name) => input.publishersOf(service, name))
    return { publishers: others.filter((other) => seen.length === 0 || seen.includes(other)), isSeen: seen.length > 0 }
  }
  const needingMore = narrowedHandlers(before, after).map(publishersOf)
  const needingLess = narrowedHandlers(after, before).map(publishersOf)
  return [
    ...needingMore.flatMap(({ publishers, isSeen }) =>
      publishers.map((first) => publisherFirst(first, isSeen ? RANK.schemasAndUse : RANK.eventSchemas)),
    ),
    // In the wrong order, its events would only be retried, so this gives way to calls.
    ...needingLess.flatMap(({ publishers }) =>
      publishers.map((second) => ({ first: service, second, callee: service, rank: RANK.schemas })),
    ),
  ]
}

function narrowedHandlers(before: readonly MethodDescriptor[], after: readonly MethodDescriptor[]): BrokenMethod[] {
  return taskChanges(before, after).filter(({ kind, topics }) => kind === 'narrowed' && topics.length > 0)
}

function candidatesFor(contract: ChangedContract, input: CallOrderInput): Candidate[] {
  const { service: callee, before = [], after = [] } = contract
  const { gained: allGained, lost: allLost, isOpaque } = differences(contract)
  const handlers = [...narrowedHandlers(before, after), ...narrowedHandlers(after, before)].flatMap(
    ({ method, names }) => [...names, methodNamed(after, method)?.name, methodNamed(before, method)?.name],
  )

  return input.callers.flatMap((caller): Candidate[] => {
    if (caller === callee) return []

    const isCaller = input.isKnownToCall(caller, callee)
    const rank = isCaller ? RANK.schemasAndUse : RANK.schemas
    const calleeFirst = { first: callee, second: caller, callee }
    const callerFirst = { first: caller, second: callee, callee }
    const isForCalls = (method: string): boolean =>
      !handlers.includes(method) || input.isKnownToCall(caller, callee, method)
    const gained = allGained.filter(isForCalls)
    const lost = allLost.filter(isForCalls)
    const usesLost = lost.some((method) => input.isKnownToCall(caller, callee, method))

    if (usesLost)
      return [
        { ...callerFirst, rank: RANK.schemasAndUse },
        ...(gained.length > 0 ? [{ ...calleeFirst, rank: RANK.schemasAndUse }] : []),
      ]
    if (gained.length > 0 && lost.length > 0 && input.isRollback) return [{ ...callerFirst, rank }]
    if (gained.length > 0) return [{ ...calleeFirst, rank }]
    if (lost.length > 0) return [{ ...callerFirst, rank }]
    return isOpaque && isCaller ? [{ ...(input.isRollback ? callerFirst : calleeFirst), rank: RANK.calls }] : []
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
    const other = methodNamed(others, method.name)
    if (!other) return method.name

    const isSame = isSameJson(partsOf(method), partsOf(other))
    const hasMoreCallers = other.callers && (method.callers?.some((name) => !other.callers?.includes(name)) ?? true)
    const hasMore = !isSame && !new Set(featuresOf(partsOf(method))).isSubsetOf(new Set(featuresOf(partsOf(other))))
    return hasMore || hasMoreCallers ? method.name : []
  })
}

function partsOf({ params, result, item, topics }: MethodDescriptor): Record<string, JsonSchema | undefined> {
  return { params, result, item, topics: topics && { enum: topics } }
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
