import type { Member, Membership } from '../../base/cluster/member.ts'
import type { AlertsApi, SilenceWire } from '../../telemetry/contract/alert-schemas.ts'
import { isOwn, effectsOn, seenBy } from '../../telemetry/contract/audience.ts'
import type { DashboardStats } from '../../telemetry/contract/dashboard-schemas.ts'
import type { ClusterFigures } from '../../telemetry/contract/dashboard-source.ts'
import { type LogFilter, type LogReader, serviceOfLine, serviceOfLogger } from '../../telemetry/contract/log-line.ts'
import type { Problem, ProblemGroup, ProblemSource } from '../../telemetry/contract/problem.ts'
import type { Timeline } from '../../telemetry/contract/timeline.ts'
import type { Rights } from './rights.ts'
import type { Permit } from './permit.ts'

/** What routes, streams, the dashboard's socket and `p2p why` read about the whole cluster. */
export interface Sources {
  membership: Membership
  logs?: LogReader
  timeline?: Timeline
  problems?: ProblemSource
  dashboard?: ClusterFigures
  alerts?: Pick<AlertsApi, 'list' | 'onChange'>
}

/** Returns sources that contain the machines, but only the projects that the caller may view. */
export function sourcesFor(all: Sources, rights: Rights): Sources {
  if (rights.seesAll) return all
  const { membership, dashboard, logs, timeline, problems, alerts } = all
  return {
    membership: visibleMembership(membership, rights),
    ...(dashboard && { dashboard: visibleMetrics(dashboard, rights) }),
    ...(logs && { logs: visibleLogs(logs, rights) }),
    ...(timeline && { timeline: visibleTimeline(timeline, rights) }),
    ...(problems && { problems: visibleProblems(problems, rights) }),
    ...(alerts && { alerts: visibleAlerts(alerts, rights) }),
  }
}

/** Whether a silence or an acknowledgement can match only alerts within the permit. */
export function coversSilence(
  { alerts }: Pick<Sources, 'alerts'>,
  rights: Rights,
  permit: Permit,
  { service, alert_id: id }: Pick<SilenceWire, 'service' | 'alert_id'>,
): boolean {
  const isNamed = (alert: Pick<Problem, 'id' | 'service' | 'host'>): boolean =>
    alert.id === id && isOwn(rights.audience(permit), alert)
  return permit.hasService(service) || (alerts?.list().alerts.some(isNamed) ?? false)
}

function visibleMembership(all: Membership, rights: Rights): Membership {
  const trim = ({ record, ...member }: Member, { hasService } = rights.visible()): Member => ({
    ...member,
    record: { ...record, services: record.services.filter(({ name }) => hasService(name)) },
  })
  return {
    self: () => trim(all.self()),
    members() {
      const permit = rights.visible()
      return all.members().map((member) => trim(member, permit))
    },
    get(nodeId) {
      const member = all.get(nodeId)
      return member && trim(member)
    },
    onChange: (listener) => all.onChange((event) => listener({ ...event, member: trim(event.member) })),
  }
}

function visibleMetrics(all: ClusterFigures, rights: Rights): ClusterFigures {
  const only = <Item>(items: Item[], serviceOf: (item: Item) => string | undefined): Item[] => {
    const { hasService } = rights.visible()
    return rights.withoutForeignNames(items.filter((item) => hasService(serviceOf(item))))
  }
  const services: ClusterFigures['services'] = (query) =>
    only(all.services({ ...query, names: query?.names ?? rights.visible().limits?.services }), ({ name }) => name)
  const stats = (): DashboardStats => {
    const own = services()
    return {
      ...all.stats(),
      total_services: own.length,
      active_services: own.filter(({ running }) => running > 0).length,
    }
  }
  return {
    services,
    stats,
    metrics() {
      const { timestamp, coordinator, workers } = all.metrics()
      const { hasService } = rights.visible()
      const trim = <Node extends { services: object }>(node: Node): Node => ({
        ...node,
        services: Object.fromEntries(Object.entries(node.services).filter(([name]) => hasService(name))),
      })
      return rights.withoutForeignNames({
        timestamp,
        coordinator: trim(coordinator),
        workers: Object.fromEntries(Object.entries(workers).map(([nodeId, worker]) => [nodeId, trim(worker)])),
        stats: stats(),
      })
    },
    hosts() {
      const { hasService, hasHost, hide } = rights.audience()
      return hide(
        all.hosts().filter(({ host, service }) => (service === undefined ? hasHost(host) : hasService(service))),
      )
    },
    findings: () => only(all.findings(), ({ service }) => service),
    calls: () => [],
    machines: () => all.machines(),
    recent: (...request) => all.recent(...request),
  }
}

function visibleHistory(rights: Rights): Pick<LogFilter, 'within' | 'startsMs'> {
  const within = rights.visible().limits?.services
  const starts = (within ?? []).map((service) => [service, rights.historyStartMs(service)] as const)
  const reused = starts.filter(([, startMs]) => startMs > 0)
  return reused.length > 0 ? { within, startsMs: Object.fromEntries(reused) } : { within }
}

function visibleLogs(all: LogReader, rights: Rights): LogReader {
  return {
    query: (filter, ...rest) => all.query({ ...filter, ...visibleHistory(rights) }, ...rest),
    async sources(nodeId) {
      const { nodes, loggers } = await all.sources(nodeId)
      const { hasService } = rights.visible()
      return { nodes, loggers: loggers.filter((logger) => hasService(serviceOfLogger(logger))) }
    },
    subscribe: (filter, options) =>
      filtered(all.subscribe(filter, options), (lines) => {
        const { hasService } = rights.visible()
        return lines.filter((line) => {
          const service = serviceOfLine(line) ?? ''
          return hasService(service) && line.timeMs >= rights.historyStartMs(service)
        })
      }),
  }
}

function visibleTimeline(all: Timeline, rights: Rights): Timeline {
  return {
    query: async (filter, page) =>
      rights.withoutForeignNames(await all.query({ ...filter, ...visibleHistory(rights) }, page)),
    subscribe: (filter, options) =>
      filtered(all.subscribe(filter, options), (events) => {
        const { hasService } = rights.visible()
        return rights.withoutForeignNames(
          events.filter(
            ({ service = '', type, timeMs }) =>
              (hasService(service) && timeMs >= rights.historyStartMs(service)) || type.startsWith('node-'),
          ),
        )
      }),
  }
}

async function* filtered<Item>(
  batches: AsyncIterable<readonly Item[]>,
  select: (batch: readonly Item[]) => Item[],
): AsyncGenerator<Item[]> {
  for await (const batch of batches) {
    const selected = select(batch)
    if (selected.length > 0) yield selected
  }
}

function visibleProblems(source: ProblemSource, rights: Rights): ProblemSource {
  return {
    list() {
      const listed = source.list()
      const audience = rights.audience()
      const seen = listed.all.flatMap((problem) => seenBy(audience, problem, listed.effects?.get(problem.id)) ?? [])
      const shown = new Set(seen.map(({ id }) => id))
      const all = seen.map((problem) =>
        shown.has(problem.caused_by ?? problem.id) ? problem : { ...problem, caused_by: undefined },
      )
      const groups = listed.groups.flatMap((group): ProblemGroup | [] => {
        const members = all.filter(({ id }) => group.ids.includes(id))
        const [worst] = members
        if (!worst) return []
        const main = members.find(({ id }) => id === group.id)
        return {
          ...(main?.title === group.title
            ? { ...group, detail: main.detail, remedy: main.remedy, parts: main.parts }
            : { ...worst, headline: worst.title, note: worst.brief ?? worst.title, is_restarting: false, nodes: [] }),
          impact: worst.impact,
          ids: members.map(({ id }) => id),
          services: group.services.filter(audience.hasService),
          hosts: group.hosts.filter((host) => members.some((member) => member.host === host)),
        }
      })
      const effects = [...(listed.effects ?? [])].map(
        ([id, each]) => [id, audience.hide(effectsOn(audience, each))] as const,
      )
      return { ...audience.hide({ all, groups }), effects: new Map(effects) }
    },
  }
}

function visibleAlerts(all: NonNullable<Sources['alerts']>, rights: Rights): NonNullable<Sources['alerts']> {
  return { onChange: (listener) => all.onChange(listener), list: () => all.list(rights.audience()) }
}
