import type { Alert, Alerts, LiveNode } from '../../../src/api/types.ts'
import type { Attention, ClusterView, ServiceSummary } from './cluster-view.ts'

/** A problem shown to the user. It combines all alerts and status reports about the same service, node or disk. */
export interface Problem {
  id: string
  tone: 'bad' | 'warn'
  service?: string | undefined
  node?: string | undefined
  /** Name of the service or node, or else the title of the problem. */
  name: string
  /** For example, `payments is down`. */
  headline: string
  /** Short description to show next to the name, such as `is down`. */
  note: string
  /** Set only if the service is in a state that other views treat specially. */
  state?: 'down' | 'restarting' | undefined
  detail: string
  since?: string | undefined
  /** The alert to acknowledge or silence. Absent until the problem has lasted long enough for an alert to fire. */
  alert?: Alert | undefined
  /** Services that lost instances because of this problem. */
  hitServices: string[]
  /** Nodes on which the problem occurs. */
  places: string[]
  /** Whether the problem has cleared. It counts as resolved if it does not recur. */
  isGone: boolean
}

/** Whether the problem needs no further attention, because it has cleared or was acknowledged or silenced. */
export function isQuiet({ alert, isGone }: Problem): boolean {
  return isGone || alert?.acknowledged !== undefined || alert?.silenced_until !== undefined
}

/** One piece of evidence for a problem, taken from the current cluster state or from an alert. */
interface Signal extends Attention {
  id: string
  alert?: Alert | undefined
  isGone: boolean
}

type Facts = Pick<ClusterView, 'attention' | 'nodes' | 'services' | 'nodeServices'>

/**
 * Returns the current problems, most severe first. Problems that have cleared or were acknowledged or silenced come last. Signals about the
 * same service, node or disk are merged into one problem.
 */
export function problemsOf(facts: Facts, alerts: Alerts | undefined): Problem[] {
  const signs = signalsOf(facts, alerts?.alerts.filter(({ state }) => state === 'firing') ?? [])
  const groups = Map.groupBy(signs, (sign) => subjectOf(sign, signs, facts.nodes))
  return [...groups].map(([id, group]) => problemOf(id, group, facts)).sort(worstFirst)
}

function signalsOf({ attention, nodes }: Facts, firing: readonly Alert[]): Signal[] {
  const isOf = (alert: Alert, { id, title }: Attention): boolean => alert.id === id || alert.title === title
  const present = attention
    .filter(({ severity }) => severity !== 'info')
    .map((item): Signal => {
      const alert = firing.find((one) => isOf(one, item))
      return { ...item, id: item.id ?? alert?.id ?? item.title, alert, isGone: false }
    })
  const others = firing
    .filter((alert) => !attention.some((item) => isOf(alert, item)))
    .map((alert): Signal => ({ ...alert, alert, isGone: isGone(alert, nodes) }))
  return [...present, ...others]
}

/** Whether the problem behind a firing alert has already cleared. An alert keeps firing for a while after its problem clears. */
function isGone({ id, node_id: nodeId, is_cleared: isCleared }: Alert, nodes: readonly LiveNode[]): boolean {
  if (isCleared) return true
  if (id.startsWith('node/')) return nodes.find((node) => node.node_id === nodeId)?.status === 'alive'
  return /^(service|disk|certificate|clock|gateway)\/[^/]+$|^(host|certificate\/host|tasks|backlog|path)\//.test(id)
}

/** Returns the key by which signals are grouped into one problem. */
function subjectOf(sign: Signal, all: readonly Signal[], nodes: readonly LiveNode[]): string {
  const { id, service, node_id: nodeId } = sign
  if (service !== undefined) {
    // If the service's only problem is missing instances, and a node that ran the service is dead, attribute the problem to that node.
    const dead = nodes.find((node) => node.status === 'dead' && node.services[service])
    const isLack = id === `service/${service}` && nodeId === undefined && sign.alert?.rule !== 'job'
    const isNodeReported = all.some((other) => other.id === `node/${dead?.node_id}`)
    return isLack && dead && isNodeReported ? `node/${dead.node_id}` : `service/${service}`
  }
  // If a gateway's node is down, treat the gateway failure as part of the node's problem.
  if (id.startsWith('gateway/') && all.some((other) => other.id === `node/${nodeId}`)) return `node/${nodeId}`
  // Attribute errors in a node's log to a known problem on that node.
  if (id.startsWith('logs/')) {
    const here = nodes.find((node) => node.node_id === nodeId)?.services ?? {}
    const cause = all.find(
      (other) => other.service !== undefined && (other.node_id === nodeId || other.service in here),
    )
    if (cause) return `service/${cause.service}`
    return all.some((other) => other.id === `node/${nodeId}`) ? `node/${nodeId}` : id
  }
  return id
}

const RANKS = { error: 0, warning: 1, info: 2 } as const

function problemOf(id: string, group: readonly Signal[], { services, nodes, nodeServices }: Facts): Problem {
  const isNode = id.startsWith('node/')
  const own = isNode ? group.filter(({ service }) => service === undefined) : group
  const [first, ...rest] = own.toSorted(
    (a, b) => Number(a.isGone) - Number(b.isGone) || RANKS[a.severity] - RANKS[b.severity],
  ) as [Signal, ...Signal[]]
  const { service, node_id: node } = first
  const name = service ?? node ?? first.title
  const summary = services.find((one) => one.name === service)
  const starts = own.flatMap(({ since }) => since ?? []).sort()
  // Acknowledging or silencing any one alert covers the whole problem, so prefer an alert that has been acknowledged or silenced.
  const alerts = [first, ...rest].flatMap(({ alert }) => alert ?? [])
  return {
    id,
    tone: first.severity === 'error' ? 'bad' : 'warn',
    service,
    node: service === undefined ? node : undefined,
    name,
    ...words(name, first, service === undefined ? undefined : serviceWords(own, summary)),
    detail: first.detail ?? '',
    since: starts[0],
    alert: alerts.find(({ acknowledged, silenced_until: until }) => acknowledged ?? until) ?? alerts[0],
    hitServices: isNode ? lackingOn(node, nodes, services) : [],
    places: service === undefined ? (node === undefined ? [] : [node]) : failingNodes(service, node, nodeServices),
    isGone: own.every((sign) => sign.isGone),
  }
}

/** Returns the services that ran on a dead node and now have fewer instances than desired. */
function lackingOn(
  nodeId: string | undefined,
  nodes: readonly LiveNode[],
  services: readonly ServiceSummary[],
): string[] {
  const dead = nodes.find((one) => one.node_id === nodeId && one.status === 'dead')
  return services.flatMap(({ name, running, wanted }) => (dead?.services[name] && running < wanted ? [name] : []))
}

/** Describes the overall state of a service. This description is more informative than the title of the service's first alert or report. */
function serviceWords(
  group: readonly Signal[],
  summary: ServiceSummary | undefined,
): Pick<Problem, 'note' | 'state'> | undefined {
  if (group.every((sign) => sign.isGone)) return undefined
  if (summary && summary.wanted > 0 && summary.healthy === 0) return { note: 'is down', state: 'down' }
  // A job has no desired instances between runs.
  if (group.some(({ id, isGone }) => id.endsWith('/ends') && !isGone)) {
    return summary?.wanted === 0 ? { note: 'keeps failing' } : { note: 'keeps restarting', state: 'restarting' }
  }
  if (summary && summary.running < summary.wanted)
    return { note: `is running ${summary.running} of ${summary.wanted} instances` }
  return undefined
}

function words(
  name: string,
  { id, title, brief }: Signal,
  ofService: Pick<Problem, 'note' | 'state'> | undefined,
): Pick<Problem, 'headline' | 'note' | 'state'> {
  if (ofService) return { headline: `${name} ${ofService.note}`, ...ofService }
  if (brief === undefined) return wordsFromTitle(name, title)
  const isPartOfNode = /^(disk|clock|certificate)\//.test(id)
  return { headline: `${name}${isPartOfNode ? '’s' : ''} ${brief}`, note: brief }
}

/** Fallback for alerts without `brief`. The patterns match the titles that older releases stored. */
function wordsFromTitle(name: string, title: string): Pick<Problem, 'headline' | 'note'> {
  for (const kind of ['Service ', 'Node ', 'Job ', '']) {
    const start = `${kind}${name} `
    if (!title.startsWith(start)) continue
    // Omit the node names, because the affected nodes are listed separately.
    const rest = title.slice(start.length).replace(/^fails on .*/, 'fails')
    return { headline: `${name} ${rest}`, note: rest }
  }
  for (const part of ['disk', 'clock', 'certificate']) {
    const start = `The ${part} of ${name} `
    if (!title.startsWith(start)) continue
    const rest = `${part} ${title.slice(start.length)}`
    return { headline: `${name}’s ${rest}`, note: rest }
  }
  return { headline: title, note: title === name ? '' : title }
}

function failingNodes(service: string, told: string | undefined, all: ClusterView['nodeServices']): string[] {
  const found = Object.entries(all).flatMap(([nodeId, services]) => {
    const own = services[service]
    return own && (own.status === 'error' || own.healthy < own.wanted) ? [nodeId] : []
  })
  return told === undefined || found.includes(told) ? found : [told, ...found]
}

function worstFirst(a: Problem, b: Problem): number {
  const rank = (trouble: Problem): number =>
    (isQuiet(trouble) ? 4 : 0) + (trouble.tone === 'bad' ? 0 : 2) + (trouble.service === undefined ? 1 : 0)
  const isDown = ({ state }: Problem): number => Number(state === 'down')
  return rank(a) - rank(b) || isDown(b) - isDown(a) || ((a.since ?? '') < (b.since ?? '') ? -1 : 1)
}

/** Returns the problem of a service, or of a node that it depends on. */
export function problemOfService(troubles: readonly Problem[], service: string): Problem | undefined {
  return troubles.find(({ service: own, hitServices }) => own === service || hitServices.includes(service))
}

/** Returns the nodes that have a problem of their own that needs attention. */
export function nodesWithProblems(troubles: readonly Problem[]): string[] {
  return [...new Set(troubles.flatMap((trouble) => (isQuiet(trouble) ? [] : (trouble.node ?? []))))]
}

/** Returns the node's own problem. A service that fails on a node is not a problem of that node. */
export function problemOfNode(troubles: readonly Problem[], node: string): Problem | undefined {
  return troubles.find((trouble) => trouble.node === node)
}
