import { isIPv4, isIPv6 } from 'node:net'
import type { Answer } from 'dns-packet'
import { isOnline, type Member, type Membership } from '../../base/cluster/member.ts'
import { type Random, shuffle } from '../../base/random.ts'
import { type HostPort, parseHostPort } from '../../transport/index.ts'
import { type DnsQuestion, type Rcode, refusal, type Resolution } from './message.ts'

export interface ZoneNeeds {
  membership: Pick<Membership, 'self' | 'members'>
  random: Random
}

/** TTL of all responses, including negative ones. Roughly the time it takes to detect a dead node. */
const TTL_S = 2

/**
 * Maximum number of instances per response. If a service has more, each response lists a different subset, so that load is spread over all
 * instances.
 */
const INSTANCES_MAX = 100

/** Labels of 1 to 63 bytes (RFC 1035 section 2.3.4). A node id such as `a..b` is not a DNS name. */
const NAME = /^(?=.{1,253}$)[\w-]{1,63}(?:\.[\w-]{1,63})*$/

/** The records of one type for an existing name. */
interface Records {
  answers: Answer[]
  /** Addresses of the targets named in the answers. */
  additionals?: Answer[]
}

/** `owner` is the name with the client's capitalisation. */
type RecordsAt = (owner: string, type: string) => Records

const NO_RECORDS: Records = { answers: [] }

/**
 * The cluster as a DNS zone: `<service>.service.<cluster>`, `_<port>._tcp.<service>.service.<cluster>` and `<node>.node.<cluster>`. Every
 * query is answered from the current membership. Names are case-insensitive (RFC 4343).
 */
export class ClusterZone {
  readonly #needs: ZoneNeeds
  readonly #cluster: string

  constructor(needs: ZoneNeeds, cluster: string) {
    this.#needs = needs
    this.#cluster = cluster
  }

  resolve({ name, type, class: klass }: DnsQuestion): Resolution {
    const relative = this.#relative(name.toLowerCase())
    if (relative === undefined || klass !== 'IN' || type === 'AXFR') return refusal('REFUSED')
    const records = this.#find(relative)
    if (!records) return this.#negative('NXDOMAIN')
    const found = type === 'ANY' ? { answers: [minimalAny(name)] } : records(name, type)
    return found.answers.length > 0 ? positiveResolution(found) : this.#negative('NOERROR')
  }

  /** Returns the name relative to the zone: an empty string for the zone itself, or undefined for a name outside the zone. */
  #relative(requested: string): string | undefined {
    const zone = this.#cluster.toLowerCase()
    if (requested === zone) return ''
    return requested.endsWith(`.${zone}`) ? requested.slice(0, -zone.length - 1) : undefined
  }

  /** @returns undefined when there is no such name */
  #find(relative: string): RecordsAt | undefined {
    if (relative === '') return (owner, type) => this.#apex(owner, type)
    // Empty non-terminals: these names exist because there are names below them (RFC 8020).
    if (relative === 'node' || relative === 'service') return () => NO_RECORDS
    const [, name, branch] = /^(.+)\.(node|service)$/.exec(relative) ?? []
    if (name === undefined) return undefined
    if (branch === 'node') return this.#findNode(name)
    const [, port, service] = /^(?:_(.+)\.)?_tcp\.([^.]+)$/.exec(name) ?? []
    return service === undefined ? this.#findService(name) : this.#findPort(service, port)
  }

  #findNode(name: string): RecordsAt | undefined {
    const members = this.#needs.membership.members()
    const named = members.filter(({ record }) => record.nodeId.toLowerCase() === name)
    if (named.length > 0) return (owner, type) => this.#nodeRecords(owner, type, named.filter(isOnline))
    // A name with no records still exists if there are names below it. For example, `17` exists if a node is named `edge.17`.
    const isAbove = members.some(({ record }) => record.nodeId.toLowerCase().endsWith(`.${name}`))
    return isAbove ? () => NO_RECORDS : undefined
  }

  #findService(name: string): RecordsAt | undefined {
    const has = ({ record }: Member): boolean => record.services.some((service) => service.name.toLowerCase() === name)
    const known = this.#needs.membership.members().filter(has)
    if (known.length === 0) return undefined
    const working = known.filter((member) => answersFor(member, name))
    return (owner, type) => this.#serviceRecords(owner, type, working)
  }

  /** Finds a service's named port (RFC 2782). Without a port, finds the empty name `_tcp` above the ports. */
  #findPort(service: string, port: string | undefined): RecordsAt | undefined {
    const found = this.#needs.membership.members().flatMap((member) =>
      member.record.services
        .filter(({ name }) => name.toLowerCase() === service)
        .flatMap(({ ports = {} }) => Object.entries(ports))
        .filter(([name]) => port === undefined || name.toLowerCase() === port)
        .map(([, numbers]) => ({ member, numbers })),
    )
    if (found.length === 0) return undefined
    const instances = found
      .filter(({ member }) => answersFor(member, service))
      .flatMap(({ member, numbers }) => numbers.map((number) => ({ ...member, port: number })))
    return (owner, type) =>
      type === 'SRV' && port !== undefined ? this.#serviceRecords(owner, type, instances) : NO_RECORDS
  }

  #apex(owner: string, type: string): Records {
    if (type === 'SOA') return { answers: [this.#soa(owner)] }
    if (type !== 'NS') return NO_RECORDS
    const self = this.#needs.membership.self()
    return {
      answers: [{ ...record(owner), type: 'NS', data: this.#nameServer() }],
      additionals: addressRecords(this.#nameServer(), self),
    }
  }

  /** Returns all addresses of a node, in the node's order of preference. */
  #nodeRecords(owner: string, type: string, members: readonly Member[]): Records {
    if (type === 'SRV') return this.#srvRecords(owner, members)
    const answers = members.flatMap((member) => addressRecords(owner, member))
    return { answers: answers.filter((answer) => answer.type === type) }
  }

  /** Returns one address per instance, shuffled on each query. */
  #serviceRecords(owner: string, type: string, members: Member[]): Records {
    const instances = shuffle(this.#needs.random, members)
    if (type === 'SRV') return this.#srvRecords(owner, instances.slice(0, INSTANCES_MAX))
    const answers: Answer[] = []
    for (const member of instances) {
      const best = endpointsOf(member).find(({ host }) => addressType(host) === type)
      if (best) answers.push(addressRecord(owner, best.host))
      if (answers.length === INSTANCES_MAX) break
    }
    return { answers }
  }

  /** Returns an SRV record for each node's preferred address, with the node's own port unless `port` is set. */
  #srvRecords(owner: string, members: readonly (Member & { port?: number })[]): Records {
    const answers: Answer[] = []
    const additionals: Answer[] = []
    for (const member of members) {
      const [best] = endpointsOf(member)
      if (!best) continue
      const own = this.#nodeName(member.record.nodeId)
      // A node may advertise a hostname outside this zone, which other servers resolve.
      const target = addressType(best.host) ? own : validName(best.host)
      if (target === undefined) continue
      answers.push({
        ...record(owner),
        type: 'SRV',
        data: { priority: 0, weight: 1, port: member.port ?? best.port, target },
      })
      if (target === own && additionals.every(({ name }) => name !== own))
        additionals.push(...addressRecords(target, member))
    }
    return { answers, additionals }
  }

  #nodeName(nodeId: string): string | undefined {
    return validName(`${nodeId}.node.${this.#cluster}`)
  }

  /** Name of this node, which serves the zone. */
  #nameServer(): string {
    return this.#nodeName(this.#needs.membership.self().record.nodeId) ?? this.#cluster
  }

  /**
   * A negative response may be cached for the smaller of its TTL and `minimum` (RFC 2308 section 5). The other values only matter to secondary
   * servers, and there are none.
   */
  #soa(owner: string): Answer {
    const data = {
      mname: this.#nameServer(),
      rname: `hostmaster.${this.#cluster}`,
      serial: 1,
      refresh: 3_600,
      retry: 600,
      expire: 86_400,
      minimum: TTL_S,
    }
    return { ...record(owner), type: 'SOA', data }
  }

  #negative(rcode: Rcode): Resolution {
    return { rcode, isAuthoritative: true, answers: [], authorities: [this.#soa(this.#cluster)], additionals: [] }
  }
}

function positiveResolution({ answers, additionals = [] }: Records): Resolution {
  return { rcode: 'NOERROR', isAuthoritative: true, answers, authorities: [], additionals }
}

/** Responds to ANY with a single record, so that spoofed queries cannot be used for amplification (RFC 8482 section 4.2). */
function minimalAny(owner: string): Answer {
  return { ...record(owner), type: 'HINFO', data: { cpu: 'RFC8482', os: '' } }
}

function record(name: string) {
  return { name, ttl: TTL_S, class: 'IN' as const }
}

/**
 * Whether a lookup of the service returns this member. Only members known to be healthy are included, because the client has other instances
 * to choose from.
 */
function answersFor({ status, record }: Member, service: string): boolean {
  const isHealthy = record.services.some(({ name, health }) => name.toLowerCase() === service && health === 'healthy')
  return status === 'alive' && isHealthy
}

function validName(name: string): string | undefined {
  return NAME.test(name) ? name : undefined
}

/** Public addresses are omitted, because a firewall usually forwards only the node's own port to them. */
function endpointsOf({ record }: Member): HostPort[] {
  return record.addresses
    .filter((address) => !record.publicAddresses?.includes(address))
    .flatMap((address) => parseHostPort(address) ?? [])
}

/** Returns the record type for an address, or undefined for a hostname or an IPv6 address with a zone. */
function addressType(host: string): 'A' | 'AAAA' | undefined {
  if (isIPv4(host)) return 'A'
  return isIPv6(host) && !host.includes('%') ? 'AAAA' : undefined
}

function addressRecord(owner: string, host: string): Answer {
  return { ...record(owner), type: addressType(host) as 'A' | 'AAAA', data: host }
}

/** Returns a record for each of the node's addresses, in the node's order of preference. */
function addressRecords(owner: string, member: Member): Answer[] {
  const hosts = new Set(endpointsOf(member).map(({ host }) => host))
  return [...hosts].filter((host) => addressType(host) !== undefined).map((host) => addressRecord(owner, host))
}
