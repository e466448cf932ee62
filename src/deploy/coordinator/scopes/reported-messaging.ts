import { isDeepStrictEqual } from 'node:util'
import type { NodeId } from '../../../base/cluster/identity.ts'
import { ownValue } from '../../../base/json/own-value.ts'
import type { EventMethod } from '../../../base/services/scope.ts'
import { isReservedName, isServiceName } from '../../../base/services/service-name.ts'
import type { AssignmentReport, PlanReport } from '../../model.ts'
import type { DesiredState } from '../desired-state.ts'
import type { ProjectStore } from '../projects/project-store.ts'
import type { ClusterMessagingStore } from './cluster-messaging.ts'
import type { StoredEventMethods } from './stored-scope.ts'

/* What the nodes' reports say about the events of their services. */

export interface ReportedMessagingNeeds {
  state: DesiredState
  records: ProjectStore
  messaging: ClusterMessagingStore
  /** Returns the latest report of each online node. */
  reports: () => ReadonlyMap<NodeId, PlanReport>
}

type ByService = Readonly<Record<string, StoredEventMethods>>

/** Stores the methods with `on` of the services in a node's report. @returns whether any have changed */
export async function noteEventMethods(needs: ReportedMessagingNeeds, report: PlanReport): Promise<boolean> {
  let hasChanged = await noteFolders(needs, report)
  for (const assignment of report.assignments) hasChanged = (await noteDeployed(needs, assignment)) || hasChanged
  return hasChanged
}

async function noteDeployed(needs: ReportedMessagingNeeds, report: AssignmentReport): Promise<boolean> {
  const { state, records, messaging } = needs
  const { service } = report
  const deployment = state.deployment(service)
  if (!deployment) return false

  const { project } = deployment
  const { eventMethods: all = {} } = project === undefined ? messaging.get() : records.get(project)
  const stored = ownValue(all, service)
  if (!report.eventMethods && !stored?.methods.length) return false

  const reports = reportsOn(needs, service)
  const running = reports.flatMap(({ instances }) => instances.filter((each) => each.state === 'running'))
  const generations = running.map(({ generation = 0 }) => generation)
  const reported = reports.flatMap(({ eventMethods = [] }) => eventMethods)
  const next = nextEventMethods(service, stored, generations, reported)
  if (isDeepStrictEqual(next, stored)) return false

  const change = ({ eventMethods = {} }: { eventMethods?: ByService }): { eventMethods: ByService } => {
    const others = Object.entries(eventMethods).filter(([name]) => name !== service && state.plan(name))
    return { eventMethods: Object.fromEntries(next ? [...others, [service, next]] : others) }
  }
  await (project === undefined ? messaging.update(change) : records.update(project, change))
  return true
}

/** The methods of a folder count while its node is down, and until the node reports that the folder is gone. */
async function noteFolders(needs: ReportedMessagingNeeds, { nodeId, folders = [] }: PlanReport): Promise<boolean> {
  const { messaging } = needs
  const stored = ownValue(messaging.get().folderEventMethods ?? {}, nodeId) ?? {}
  const entries = folders.flatMap(({ service, startedAtMs, eventMethods = [] }): [string, StoredEventMethods][] => {
    if (!isServiceName(service) || isReservedName(service)) return []

    const generations = startedAtMs === undefined ? [] : [startedAtMs]
    const next = nextEventMethods(service, ownValue(stored, service), generations, eventMethods)
    return next?.methods.length ? [[service, next]] : []
  })
  const next = Object.fromEntries(entries)
  if (isDeepStrictEqual(next, stored)) return false

  await messaging.update(({ folderEventMethods = {} }) => {
    const others = Object.entries(folderEventMethods).filter(([other]) => other !== nodeId)
    return { folderEventMethods: Object.fromEntries(entries.length > 0 ? [...others, [nodeId, next]] : others) }
  })
  return true
}

/**
 * An instance that is about to exit has no subscriptions either, so a method goes only once all instances run other code.
 * @param generations one for each running instance
 */
function nextEventMethods(
  service: string,
  stored: StoredEventMethods | undefined,
  generations: readonly number[],
  reported: readonly EventMethod[],
): StoredEventMethods | undefined {
  const [generation, ...others] = new Set(generations)
  if (generation === undefined) return stored

  const isReplaced = others.length === 0 && generation !== stored?.processGeneration
  const all = [...(isReplaced ? [] : (stored?.methods ?? [])), ...reported]

  // A node must not have other services' methods called.
  const own = all.filter(({ method }) => method.startsWith(`${service}/`))
  const unique = new Map(
    own.map(({ method: name, pattern, formerNames }): [string, EventMethod] => {
      const method = sharedName(service, name, own)
      return [`${method} ${pattern}`, { pattern, method, ...(method === name && formerNames && { formerNames }) }]
    }),
  )
  const methods = [...unique.keys()].sort().flatMap((key) => unique.get(key) ?? [])

  // During a rollout, the list belongs to no single generation.
  return { processGeneration: others.length === 0 ? generation : 0, methods }
}

/** While a rollout renames a method, its events are queued only under the former name, which both versions accept. */
function sharedName(service: string, name: string, all: readonly EventMethod[]): string {
  const formerNames = all.flatMap((each) => (each.method === name ? (each.formerNames ?? []) : []))
  return all.find(({ method }) => formerNames.some((former) => method === `${service}/${former}`))?.method ?? name
}

function reportsOn({ reports }: ReportedMessagingNeeds, service: string): AssignmentReport[] {
  return [...reports().values()].flatMap(({ assignments }) => assignments.filter((each) => each.service === service))
}
