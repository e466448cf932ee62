import type { ProjectScope } from '../../base/services/scope.ts'
import { runsProgram } from '../../base/services/service-name.ts'
import type { ServiceHost, ServiceManager } from '../../runtime/index.ts'
import type { AssignmentReport, NodePlan, PlanReport } from '../model.ts'

type Messaging = Pick<ServiceManager, 'scopes' | 'eventMethodsOf'>

/** Gives the node's services the scopes in its plan. Call it before any of them starts. */
export function applyScopes({ scopes }: Messaging, host: ServiceHost, plan: NodePlan | undefined): void {
  scopes.apply(plannedScopes(plan), (service) => host.stateOf(service) !== undefined)
}

/** Call it with the stored plan, before the services in the node's services directory start. */
export function loadScopes({ scopes }: Messaging, plan: NodePlan | undefined): void {
  scopes.load(plannedScopes(plan), () => false)
}

function plannedScopes(plan: NodePlan | undefined): Parameters<Messaging['scopes']['load']>[0] {
  const planned = plan?.scopes ?? []
  const deployments = plan?.assignments.map(({ deployment }) => deployment) ?? []

  // A stored plan may have no scopes. It is signed, so no migration can add them, and its previews must stay confined.
  const previews = deployments.flatMap(({ project, callsOnly: services }): ProjectScope | [] => {
    if (project === undefined || !services || planned.some((scope) => scope.project === project)) return []
    return { project, id: '', isPreview: true, isConfined: true, services, keys: {} }
  })

  return {
    scopes: [...planned, ...previews],
    others: plan?.otherScopes ?? [],
    tasks: plan?.tasks,
    services: deployments,
  }
}

export function messagingReport(messaging: Messaging, service: string): Pick<AssignmentReport, 'eventMethods'> {
  const eventMethods = messaging.eventMethodsOf(service)
  return eventMethods.length > 0 ? { eventMethods } : {}
}

/** Lists the services in the node's services directory that can queue tasks and receive events. */
export function foldersReport(messaging: Messaging, host: ServiceHost): Pick<PlanReport, 'folders'> {
  const folders = host
    .states()
    .filter(({ origin, kind }) => origin === 'folder' && !runsProgram(kind))
    .map(({ name: service, instances }) => {
      const starts = instances.flatMap(({ state, startedAtMs = 0 }) => (state === 'running' ? startedAtMs : []))
      const startedAtMs = starts.length > 0 ? Math.round(Math.min(...starts)) : undefined
      return { service, startedAtMs, ...messagingReport(messaging, service) }
    })
  return folders.length > 0 ? { folders } : {}
}
