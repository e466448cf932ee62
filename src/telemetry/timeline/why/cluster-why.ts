import { SUPERVISION_LOGGER } from '../../../base/logging/log-search.ts'
import { DATA_REMINDERS } from '../../contract/advisories.ts'
import type { LogLine, LogReader } from '../../contract/log-line.ts'
import { Semaphore } from '../../../base/async/semaphore.ts'
import { messageOf } from '../../../base/errors.ts'
import type { Membership } from '../../../base/cluster/member.ts'
import type { HostFinding } from '../../../gateway/contract/gateway-admin.ts'
import type { Clock } from '../../../base/time.ts'
import type { Timeline, TimelineEvent, TimelineFilter } from '../../contract/timeline.ts'
import { ownValue } from '../../../base/json/own-value.ts'
import type { DashboardSource } from '../../contract/dashboard-source.ts'
import type { NodeService } from '../../contract/dashboard-schemas.ts'
import type { WhyAnswer, WhyOptions, WhySource } from '../../contract/why-schemas.ts'
import type { Problem, ProblemList, ProblemSource } from '../../contract/problem.ts'
import type { ServiceWhyFacts } from './why-facts.ts'
import { type ContainerProbeNeeds, withContainerProbe } from './why-container-probe.ts'
import { whyHost } from './why-host.ts'
import { whyNode } from './why-node.ts'
import { whyService } from './why-service.ts'
import { type OperationList, pendingDeploy } from '../../problems/first-deploy.ts'
import { isDatabaseStrain } from '../../problems/causes.ts'
import type { DatabaseWatch } from '../../problems/database-watch.ts'
import { answerOf } from './why-answer.ts'
import type { DeploymentStatus } from '../../../deploy/contract/deployment.ts'

export interface ClusterWhyNeeds extends ContainerProbeNeeds {
  clock: Clock
  membership: Membership
  metrics: Pick<DashboardSource, 'services' | 'metrics' | 'hosts'>
  problems: ProblemSource
  deployments: { list(services: readonly string[]): readonly DeploymentStatus[] }
  operations?: OperationList
  databases?: Pick<DatabaseWatch, 'refresh'>
  timeline: Timeline
  logs: Pick<LogReader, 'query'>
  /** Probes the path that a client takes to a host. Returns undefined if the host is not configured. */
  checkHost?: ((host: string) => Promise<HostFinding[] | undefined>) | undefined
}

const EVENTS_MAX = 100
const LINES_MAX = 20
const NODES_MAX = 8
const SINCE_MS = 7 * 86_400_000
const SERVICES_AT_ONCE = 4

/** What is the same for all services of one request, and is therefore read only once. */
interface SharedFacts extends ContainerProbeNeeds {
  events(filter: TimelineFilter): Promise<TimelineEvent[]>
  problems(): Promise<ProblemList>
}

/** Creates the component behind `p2p why`. It gathers the coordinator's data about a service, node or host and diagnoses any problem. */
export function createClusterWhy(needs: ClusterWhyNeeds): WhySource {
  const answers = { service: serviceAnswer, node: nodeAnswer, host: hostAnswer }
  return {
    why: (kind, name, options = {}) => answers[kind](withSources(needs, options), name, options),

    async whyServices(names, options) {
      const own = withSources(needs, options)
      const shared = sharedFacts(own, names)
      const turns = new Semaphore(SERVICES_AT_ONCE)
      const found = await Promise.all(names.map((name) => turns.run(() => serviceAnswer(own, name, options, shared))))
      return found.filter((answer) => answer !== undefined)
    },
  }
}

function withSources(needs: ClusterWhyNeeds, { sources = {} }: WhyOptions): ClusterWhyNeeds {
  const { dashboard: metrics = needs.metrics, problems = needs.problems } = sources
  const { timeline = needs.timeline, logs = needs.logs } = sources
  return { ...needs, metrics, problems, timeline, logs }
}

function sharedFacts(needs: ClusterWhyNeeds, services: readonly string[]): SharedFacts {
  const { clock, timeline, databases, problems, checkFirewall } = needs
  return {
    events: remembered((filter: TimelineFilter) => eventsOf(timeline, clock.wallMs(), filter)),
    checkFirewall: checkFirewall && remembered(checkFirewall),
    problems: remembered(async () => {
      await Promise.all(services.map(async (service) => databases?.refresh(service)))
      return problems.list()
    }),
  }
}

/** Reads only once for equal arguments. */
function remembered<Args extends unknown[], T>(read: (...args: Args) => Promise<T>): (...args: Args) => Promise<T> {
  const results = new Map<string, Promise<T>>()
  return (...args) => {
    const key = JSON.stringify(args)
    const result = results.get(key) ?? read(...args)
    results.set(key, result)
    return result
  }
}

async function serviceAnswer(
  needs: ClusterWhyNeeds,
  name: string,
  { mayProbe = false }: WhyOptions,
  shared = sharedFacts(needs, [name]),
): Promise<WhyAnswer | undefined> {
  const { clock, membership, metrics, deployments, timeline, logs } = needs
  const [state] = metrics.services({ names: [name] })
  const deployed = deployments.list([name]).find(({ deployment }) => deployment.service === name)
  const operation = state ? undefined : pendingDeploy(needs.operations, name)
  if (operation !== undefined) {
    const text = 'Its first deploy is in progress'
    const cause = { code: 'deploy', text, remedy: `Follow the deploy: p2p operations ${operation} --follow` } as const
    const context = { nowMs: clock.wallMs(), name, events: [], problems: [], lines: [] }
    return answerOf('service', context, { state: 'stopped', sentences: [`${name} has not started yet`], cause })
  }
  const ownEvents = await eventsOf(timeline, clock.wallMs(), { service: name })
  if (!state && ownEvents.length === 0) return undefined
  const { wanted = 0, running = 0, healthy = 0, instances = [], origin } = state ?? {}
  // Only the first nodes are looked at, so those that may explain a problem come first.
  const unwell = instances.filter((instance) => instance.state !== 'healthy')
  const nodeIds = [
    ...new Set([
      ...[...unwell, ...instances].map(({ node_id: nodeId }) => nodeId),
      ...ownEvents.flatMap(({ nodeId }) => nodeId ?? []),
    ]),
  ]
  const nodes = nodeIds.slice(0, NODES_MAX).flatMap((nodeId) => {
    const member = membership.get(nodeId)
    return member ? [{ nodeId, status: member.status }] : []
  })
  const deaths = await Promise.all(nodes.map(({ nodeId }) => shared.events({ nodeId, kinds: ['member'] })))
  const events = [...ownEvents, ...deaths.flat()].sort(newestFirst)
  const elsewhere = await shared.events({ kinds: ['deploy', 'health', 'member'] })
  // Two queries are needed. One finds the lines that the service wrote, and the other finds the lines that nodes wrote about the service.
  const [own, named, listed] = await Promise.all([
    logs.query({ service: name, logger: 'Service.', level: 'WARNING' }, { limit: LINES_MAX }),
    logs.query({ service: name, logger: SUPERVISION_LOGGER, level: 'WARNING' }, { limit: LINES_MAX }),
    shared.problems(),
  ])
  const facts: ServiceWhyFacts = {
    nowMs: clock.wallMs(),
    name,
    wanted,
    running,
    healthy,
    instances,
    origin,
    nodes,
    events,
    elsewhere: elsewhere.filter(({ service }) => service !== name),
    problems: problemsOf(listed),
    databaseProblems: [...databaseProblemsOf(listed, name), ...fullDisksOf(listed, deployed?.data?.nodeIds)],
    lines: [...own.lines, ...named.lines].sort((a, b) => b.cursor - a.cursor).filter(isFirst),
    ...(deployed && {
      deployment: {
        ...deployed.deployment,
        problems: deployed.problems,
        strays: deployed.strays,
        finishing: deployed.finishing,
        job: deployed.job,
        replication: deployed.replication,
        hold: deployed.hold,
        change: deployed.rollout?.state === 'running' ? { waitsBecause: waitReason(deployed.rollout) } : undefined,
      },
    }),
  }
  const answer = whyService(facts)
  const features = deployed?.deployment.requires ?? []
  if (!mayProbe || !features.includes('containers')) return answer

  return withContainerProbe(shared, answer, { nodes, connectsToNode: features.includes('uses') })
}

/** Returns the reason why a rollout is waiting, either as a whole or on one of its nodes. */
function waitReason({ reason, nodes }: NonNullable<DeploymentStatus['rollout']>): string | undefined {
  const node = nodes.find((each) => each.reason !== undefined)
  return reason ?? (node && `${node.nodeId}: ${node.reason}`)
}

async function hostAnswer(
  needs: ClusterWhyNeeds,
  name: string,
  { mayProbe = false, requested = name }: WhyOptions,
): Promise<WhyAnswer | undefined> {
  const { clock, metrics, logs, checkHost } = needs
  const figures = metrics.hosts().find(({ host }) => host === name)
  if (!figures) return undefined
  const findings = mayProbe ? ((await checkHost?.(requested).catch(probeFailure)) ?? []) : []
  const [service, { lines }] = await Promise.all([
    figures.service === undefined ? undefined : serviceAnswer(needs, figures.service, { mayProbe }),
    logs.query({ host: name, level: 'WARNING' }, { limit: LINES_MAX }),
  ])
  const { all, effects } = needs.problems.list()
  const problems = problemsOf({ all })
  const [dns] = all.flatMap((problem) => {
    const effect = effects?.get(problem.id)?.find(({ hostname }) => hostname === name.split('/')[0])
    return effect
      ? { ...problem, title: effect.title ?? problem.title, detail: effect.detail ?? problem.detail, parts: undefined }
      : []
  })
  return whyHost({ nowMs: clock.wallMs(), name, figures, findings, service, dns, events: [], problems, lines })
}

/** Turns a failed probe, such as a DNS or gateway timeout, into a finding. */
function probeFailure(error: unknown): HostFinding[] {
  return [{ subject: 'port', isFine: false, text: `The connectivity check failed: ${messageOf(error)}` }]
}

async function nodeAnswer(needs: ClusterWhyNeeds, nodeId: string): Promise<WhyAnswer | undefined> {
  const { clock, membership, metrics, timeline, logs } = needs
  const member = membership.get(nodeId)
  if (!member) return undefined
  const [events, { lines }] = await Promise.all([
    eventsOf(timeline, clock.wallMs(), { nodeId }),
    logs.query({ nodeId, level: 'WARNING' }, { limit: LINES_MAX }),
  ])
  const { coordinator, workers } = metrics.metrics()
  const services = nodeId === coordinator.node_id ? coordinator.services : ownValue(workers, nodeId)?.services
  const isUnhealthy = (service: NodeService): boolean => service.status === 'error' || service.healthy < service.running
  return whyNode({
    nowMs: clock.wallMs(),
    name: nodeId,
    role: member.record.role,
    status: member.status,
    sinceMs: member.sinceMs,
    startedAtMs: member.record.startedAtMs,
    version: member.record.softwareVersion,
    failing: Object.entries(services ?? {})
      .filter(([, service]) => isUnhealthy(service))
      .map(([service, { reason, cause }]) => ({ service, reason, cause })),
    events,
    problems: problemsOf(needs.problems.list()),
    lines,
  })
}

async function eventsOf(timeline: Timeline, nowMs: number, filter: TimelineFilter): Promise<TimelineEvent[]> {
  const page = await timeline.query({ ...filter, sinceMs: nowMs - SINCE_MS }, { limit: EVENTS_MAX })
  // Omit alert events, because they only repeat the events that caused them.
  return page.events.filter(({ kind }) => kind !== 'alert')
}

function newestFirst(a: TimelineEvent, b: TimelineEvent): number {
  return b.timeMs - a.timeMs || b.id - a.id
}

function isFirst({ cursor }: LogLine, index: number, lines: readonly LogLine[]): boolean {
  return lines.findIndex((line) => line.cursor === cursor) === index
}

function databaseProblemsOf({ all, effects }: ProblemList, service: string): Problem[] {
  const affectsService = ({ id }: Problem): boolean =>
    effects?.get(id)?.some(({ services }) => services.includes(service)) ?? false
  return all.filter((problem) => isDatabaseStrain(problem.cause) && affectsService(problem))
}

function fullDisksOf({ all }: ProblemList, nodeIds: readonly string[] = []): Problem[] {
  return all.filter(({ id, severity }) => severity === 'error' && nodeIds.some((nodeId) => id === `disk/${nodeId}`))
}

/** Data without a backup explains no failure. */
function problemsOf({ all }: Pick<ProblemList, 'all'>): Problem[] {
  return all.filter(({ cause }) => !DATA_REMINDERS.includes(cause))
}
