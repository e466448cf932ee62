import { Buffer } from 'node:buffer'
import {
  ADDRESSES_MAX,
  currentMethodsOf,
  type NodeRecord,
  SERVICES_MAX,
  type ServiceRecord,
} from '../base/cluster/member.ts'
import { canonicalJson } from '../base/json/canonical-json.ts'
import { LIMITS } from './swim/limits.ts'

/**
 * Returns how important it is to advertise a method to other nodes. If the node's gossip record is too large, the methods with the lowest
 * priority are omitted first.
 */
export type MethodPriority = (service: string, method: string) => number

/** Priority of the methods of built-in services, which the cluster depends on. */
export const INDISPENSABLE = Number.MAX_SAFE_INTEGER

export interface FittedRecord {
  record: NodeRecord
  /** Number of omitted methods, by service. */
  left: ReadonlyMap<string, number>
}

interface Draft {
  readonly service: ServiceRecord
  /** The service as it will appear in the record. */
  readonly shell: ServiceRecord
  readonly methods: Set<string>
}

/**
 * Trims a node record to the limits that other nodes accept: 32 KiB, 64 addresses and 256 services. Certificates, keys and revocations are
 * never trimmed. Service descriptions are dropped first, then the lowest-priority methods. If methods are dropped, a flag tells other nodes to
 * request them separately.
 */
export function fitRecord(complete: NodeRecord, priority: MethodPriority): FittedRecord {
  const record = { ...complete, addresses: complete.addresses.slice(0, ADDRESSES_MAX) }
  // Reserve space for the longest version number, because the version is set only at signing.
  const bytesMax = LIMITS.recordBytesMax - String(Number.MAX_SAFE_INTEGER).length
  if (sizeOf(record) <= bytesMax && record.services.length <= SERVICES_MAX) return { record, left: new Map() }
  const budget = new ByteBudget(bytesMax - sizeOf({ ...record, services: [], hasMoreServices: true }))
  const isOwn = ({ name, methods }: ServiceRecord): boolean =>
    methods.some((method) => priority(name, method) === INDISPENSABLE)
  const { own = [], others = [] } = Object.groupBy(record.services, (service) => (isOwn(service) ? 'own' : 'others'))
  // A job that has finished must not displace a service that gets requests.
  others.sort((a, b) => Number(a.health === 'stopping') - Number(b.health === 'stopping'))
  const drafts = [
    ...take(budget, own, priority, SERVICES_MAX),
    ...take(budget, others, priority, SERVICES_MAX - own.length),
  ]
  for (const { service, shell } of drafts) {
    if (budget.take(sizeOf(service.description))) shell.description = service.description
  }
  const advertised = new Map(drafts.map((draft) => [draft.service.name, draft]))
  const left = record.services.map(({ name, methods }): [string, number] => [
    name,
    methods.length - (advertised.get(name)?.methods.size ?? 0),
  ])
  const services = record.services.flatMap(({ name }) => {
    const draft = advertised.get(name)
    return draft ? [advertisedOf(draft)] : []
  })
  const hasAll = services.length === record.services.length
  return {
    record: { ...record, services, ...(!hasAll && { hasMoreServices: true }) },
    left: new Map(left.filter(([name, count]) => count > 0 || !advertised.has(name))),
  }
}

/** Allocates space for all service names before any methods, because a service that is missing from the record receives no calls at all. */
function take(
  budget: ByteBudget,
  services: readonly ServiceRecord[],
  priority: MethodPriority,
  countMax: number,
): Draft[] {
  const bare = services.map(shellOf)
  const isTight = bare.reduce((sum, shell) => sum + sizeOf(shell) + 1, 0) > budget.bytes
  const drafts: Draft[] = []
  for (const [i, service] of services.entries()) {
    const shell = isTight ? withFewEvents(withoutPorts(bare[i] as ServiceRecord)) : (bare[i] as ServiceRecord)
    if (drafts.length < countMax && budget.take(sizeOf(shell) + 1)) drafts.push({ service, shell, methods: new Set() })
  }
  const candidates = drafts.flatMap((draft) =>
    currentMethodsOf(draft.service).map((method, place) => ({
      draft,
      method,
      place,
      worth: priority(draft.service.name, method),
    })),
  )
  for (const { draft, method } of candidates.sort((a, b) => b.worth - a.worth || a.place - b.place)) {
    const times = draft.service.idempotent?.includes(method) ? 2 : 1
    if (budget.take(times * (sizeOf(method) + 1))) draft.methods.add(method)
  }
  return drafts
}

/** The service without its methods and description. Private methods stay out, and their callers try them. */
function shellOf({ idempotent, privateMethods, isDeployed: _isDeployed, ...service }: ServiceRecord): ServiceRecord {
  return {
    ...service,
    description: '',
    methods: [],
    ...((service.methods.length > 0 || privateMethods) && { hasMoreMethods: true }),
    ...(idempotent && { idempotent: [] }),
  }
}

/**
 * Saves space by replacing a service's event topics with `*`. The node then receives all events and forwards only the subscribed ones to the
 * service.
 */
function withFewEvents({ events, ...shell }: ServiceRecord): ServiceRecord {
  if (!events) return shell
  const isForAll = (form: string): boolean => form.startsWith('all:')
  const few = [...(events.some(isForAll) ? ['all:*'] : []), ...(events.every(isForAll) ? [] : ['*'])]
  return { ...shell, events: few }
}

function withoutPorts(service: ServiceRecord): ServiceRecord {
  const { ports: _, ...shell } = service
  return shell
}

function advertisedOf({ service, shell, methods }: Draft): ServiceRecord {
  const { hasMoreMethods: _, idempotent: __, ...rest } = shell
  const idempotent = service.idempotent?.filter((method) => methods.has(method)) ?? []
  return {
    ...rest,
    methods: service.methods.filter((method) => methods.has(method)),
    ...((methods.size < service.methods.length || service.privateMethods) && { hasMoreMethods: true }),
    ...(idempotent.length > 0 && { idempotent }),
  }
}

class ByteBudget {
  bytes: number

  constructor(bytes: number) {
    this.bytes = bytes
  }

  /** @returns whether there was enough space */
  take(bytes: number): boolean {
    if (bytes > this.bytes) return false
    this.bytes -= bytes
    return true
  }
}

function sizeOf(value: unknown): number {
  return Buffer.byteLength(canonicalJson(value) ?? '')
}
