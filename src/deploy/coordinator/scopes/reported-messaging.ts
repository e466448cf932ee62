import { isDeepStrictEqual } from 'node:util'
import type { NodeId } from '../../../base/cluster/identity.ts'
import { ownValue } from '../../../base/json/own-value.ts'
import type { EventMethod } from '../../../base/services/scope.ts'
import type { AssignmentReport, PlanReport } from '../../model.ts'
import { deploymentOf } from '../../plan/index.ts'
import type { DesiredState } from '../desired-state.ts'
import type { ProjectStore } from '../projects/project-store.ts'
import type { StoredEventMethods } from './stored-scope.ts'

/* What the nodes' reports say about the events of their services. */

export interface ReportedMessagingNeeds {
  state: DesiredState
  records: ProjectStore
  /** Returns the latest report of each online node. */
  reports: () => ReadonlyMap<NodeId, PlanReport>
}

/** Stores the methods with `on` of the services in a node's report. @returns whether any have changed */
export async function noteEventMethods(needs: ReportedMessagingNeeds, { assignments }: PlanReport): Promise<boolean> {
  const { state, records } = needs
  let hasChanged = false

  for (const { service, eventMethods: reported } of assignments) {
    const plan = state.plan(service)
    const project = plan && deploymentOf(plan).project
    if (project === undefined) continue

    const stored = ownValue(records.get(project).eventMethods ?? {}, service)
    if (!reported && !stored?.methods.length) continue

    const next = nextEventMethods(service, stored, reportsOn(needs, service))
    if (isDeepStrictEqual(next, stored)) continue

    await records.update(project, ({ eventMethods = {} }) => {
      const others = Object.entries(eventMethods).filter(([name]) => name !== service && state.plan(name))
      return { eventMethods: Object.fromEntries(next ? [...others, [service, next]] : others) }
    })
    hasChanged = true
  }
  return hasChanged
}

/** An instance that is about to exit has no subscriptions either, so a method goes only once all instances run other code. */
function nextEventMethods(
  service: string,
  stored: StoredEventMethods | undefined,
  reports: readonly AssignmentReport[],
): StoredEventMethods | undefined {
  const running = reports.flatMap(({ instances }) => instances.filter(({ state }) => state === 'running'))
  const [generation, ...others] = new Set(running.map((instance) => instance.generation ?? 0))
  if (generation === undefined) return stored

  const isReplaced = others.length === 0 && generation !== stored?.processGeneration
  const reported = reports.flatMap(({ eventMethods = [] }) => eventMethods)
  const all = [...(isReplaced ? [] : (stored?.methods ?? [])), ...reported]

  // A node must not have other services' methods called.
  const own = all.filter(({ method }) => method.startsWith(`${service}/`))
  const unique = new Map(
    own.map(({ method, pattern }): [string, EventMethod] => [`${method} ${pattern}`, { pattern, method }]),
  )
  const methods = [...unique.keys()].sort().flatMap((key) => unique.get(key) ?? [])

  // During a rollout, the list belongs to no single generation.
  return { processGeneration: others.length === 0 ? generation : 0, methods }
}

function reportsOn({ reports }: ReportedMessagingNeeds, service: string): AssignmentReport[] {
  return [...reports().values()].flatMap(({ assignments }) => assignments.filter((each) => each.service === service))
}
