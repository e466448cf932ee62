import { BlockList, isIPv6 } from 'node:net'
import { DOCKER_BRIDGES, USE_PORTS } from '../../../base/services/container-ports.ts'
import type { Machine } from './machine.ts'

const CHALLENGE_PORT = 8802

/** Incoming TCP connections that a node needs. Without `from` and `on`, they may come from anywhere. */
interface Opening {
  first: number
  last?: number
  from?: string
  /** The network interface. */
  on?: string
}

/** An existing rule for incoming TCP connections. */
interface UfwRule {
  allows: boolean
  /** Undefined means every port. */
  ports: string | undefined
  /** An address or a subnet. */
  from: string | undefined
  on: string | undefined
}

/** What a machine will listen on once it is set up. */
export interface MachinePorts {
  port: number
  isGateway: boolean
  hasContainers: boolean
  /** The addresses of the other machines. */
  peers: readonly string[]
  /** Set for one of several coordinators. */
  etcd: { port: number; peers: readonly string[] } | undefined
}

/** Returns the arguments of ufw for each rule that a machine lacks. A port that its admin has limited to some sources is never opened to all. */
export function missingRules({ ufwRules, hasUfwIpv6, settings }: Machine, listeners: MachinePorts): string[] {
  if (ufwRules === undefined) return []
  const { port, isGateway, hasContainers, peers, etcd } = listeners
  const rules = parseRules(ufwRules)
  const isNamed = (first: number): boolean => rules.some((rule) => rule.ports && hasPorts(rule, { first }))
  // Such a rule admits an office or a VPN to every port.
  const hasTrustedSource = rules.some(({ allows, ports }) => allows && ports === undefined)
  const challengePort = Number(settings?.['challenge_port'] ?? CHALLENGE_PORT)
  const openings: Opening[] = [
    ...(isGateway ? [80, 443].filter((first) => !isNamed(first)).map((first) => ({ first })) : []),
    ...[port, challengePort]
      .filter((first) => first > 0)
      .flatMap((first) => (isNamed(first) || hasTrustedSource ? peers.map((from) => ({ first, from })) : [{ first }])),
    ...(etcd?.peers.map((from) => ({ first: etcd.port, from })) ?? []),
    ...(hasContainers ? [{ ...USE_PORTS, on: DOCKER_BRIDGES }] : []),
  ]
  const missing = openings.filter(
    (opening) => (hasUfwIpv6 || !isIPv6(opening.from ?? '')) && !rules.some((rule) => decides(rule, opening)),
  )
  return [...new Set(missing.map(ruleText))]
}

function ruleText({ first, last, from, on }: Opening): string {
  const ports = last === undefined ? first : `${first}:${last}`
  if (from === undefined && on === undefined) return `allow ${ports}/tcp`
  return `allow ${on === undefined ? `from ${from}` : `in on ${on}`} to any port ${ports} proto tcp`
}

/** Reads the lines in which ufw stores its rules: action, protocol, port, destination, source port, source, two optional profiles, direction. */
function parseRules(text: string): UfwRule[] {
  const tuple =
    /^### tuple ### (allow|limit|deny|reject)\S* (?:tcp|any) (\S+) \S+ any (\S+) (?:\S+ \S+ )?in(?:_(\S+))?(?: comment=\w*)?$/gm
  return [...text.matchAll(tuple)].map(([, action, ports, from = '', on]) => ({
    allows: action === 'allow' || action === 'limit',
    ports: ports === 'any' ? undefined : ports,
    from: from.endsWith('/0') ? undefined : from,
    on,
  }))
}

/** Whether the rule matches all of these connections. The first match wins, so a rule that is added after it would have no effect. */
function decides(rule: UfwRule, opening: Opening): boolean {
  if (!hasPorts(rule, opening) || (rule.on !== undefined && rule.on !== opening.on)) return false
  return rule.from === undefined || (opening.from !== undefined && isInSubnet(opening.from, rule.from))
}

function hasPorts({ ports = '1:65535' }: UfwRule, { first, last = first }: Opening): boolean {
  return ports.split(',').some((range) => {
    const [low = 0, high = low] = range.split(':').map(Number)
    return low <= first && last <= high
  })
}

function isInSubnet(address: string, subnet: string): boolean {
  const familyOf = (text: string): 'ipv4' | 'ipv6' => (isIPv6(text) ? 'ipv6' : 'ipv4')
  const [network = '', bits = ''] = subnet.split('/')
  const list = new BlockList()
  if (/^\d+$/.test(bits)) list.addSubnet(network, Number(bits), familyOf(network))
  else list.addAddress(network, familyOf(network))
  return list.check(address, familyOf(address))
}
