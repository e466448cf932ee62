import { ownValue } from '../../../base/json/own-value.ts'
import type { DeployRequest } from '../../contract/deployment.ts'
import type { ProjectRequest, RequestedService } from '../../contract/project.ts'
import { type CallOrder, callOrder, type ChangedContract } from '../../plan/call-order.ts'
import type { ProjectNeeds } from './project-needs.ts'
import { deploymentIn } from './project-state.ts'

/* Gathers what is known about the calls between the services that one change replaces. */

const NO_CALL_ORDER: CallOrder = { precedences: [], conflicts: [] }

/** @param predecessorsOf returns the services that change before one in any case */
export async function planCallOrder(
  needs: ProjectNeeds,
  request: ProjectRequest,
  predecessorsOf: (service: string) => readonly string[],
): Promise<CallOrder> {
  const { state, orchestrator, scopes, callers, records } = needs
  const changing = request.services.filter((wanted) => {
    const { artifact } = wanted.request
    return (
      artifact !== undefined &&
      artifact !== state.deployment(wanted.service)?.artifact &&
      scopes.makesCalls({ artifact })
    )
  })
  if (changing.length < 2 || changing.every(({ service }) => !state.deployment(service)?.artifact)) return NO_CALL_ORDER

  const contractOf = async ({ service, request: own }: RequestedService): Promise<ChangedContract> => {
    const before = state.deployment(service)?.artifact
    const contracts = await orchestrator.contractsFor({ ...own, service })
    return {
      service,
      before: before ? contracts.get(before)?.methods : [],
      after: contracts.get(own.artifact ?? '')?.methods,
    }
  }

  const seen = callers.calls()
  const stored = records.get(request.project).scope?.calls ?? {}
  const isKnownToCall = (caller: string, service: string, method?: string): boolean => {
    const written = [
      ...(ownValue(stored, caller) ?? []),
      ...(changing.find((each) => each.service === caller)?.calls ?? []),
    ]
    const observed = seen.flatMap((call) => (call.caller === caller ? `${call.service}/${call.method}` : []))
    return [...written, ...observed].some((name) =>
      method ? name === `${service}/${method}` : `${name}/`.startsWith(`${service}/`),
    )
  }

  return callOrder({
    changed: await Promise.all(changing.map(contractOf)),
    callers: changing.map(({ service }) => service),
    isKnownToCall,
    publishersOf: (service, method) => callers.publishersOf(service, method),
    predecessorsOf,
    isRollback: request.rollback !== undefined,
  })
}

/** Returns the calls to a service that end with this change, so that they are no reason to refuse its new version. */
export function endingCalls(
  needs: ProjectNeeds,
  request: ProjectRequest,
  wanted: RequestedService,
): DeployRequest['endingCalls'] {
  const { state, records, callers } = needs
  const { project, services, rollback } = request
  const stored = records.get(project).scope?.calls ?? {}
  const good = records.revisions(project).filter(({ state }) => state === 'succeeded')
  const bundleIn = (revision: (typeof good)[number], service: string): string | undefined =>
    deploymentIn(revision, service)?.artifact

  const ends = (caller: string, method: string): boolean => {
    const next = services.find(({ service }) => service === caller)
    if (!next) return rollback !== undefined && request.prune === true && state.deployment(caller)?.project === project

    const haveRunTogether = good.some((revision) =>
      [next, wanted].every(
        ({ service, request: own }) => own.artifact !== undefined && bundleIn(revision, service) === own.artifact,
      ),
    )
    const name = `${wanted.service}/${method}`
    const isStillWritten = next.calls?.some((each) => each === name || each === wanted.service) ?? true
    return haveRunTogether || (!isStillWritten && (ownValue(stored, caller)?.includes(name) ?? false))
  }

  const own = callers.calls().filter(({ service }) => service === wanted.service)
  const ending = own
    .filter(({ caller, method }) => ends(caller, method))
    .map(({ caller, method }) => ({ caller, method }))
  return ending.length > 0 ? ending : undefined
}

/** Tells the user of the order, because it rests on incomplete evidence. @returns notes by service, and warnings */
export function callOrderRemarks(
  { precedences, conflicts }: CallOrder,
  service: string,
): Record<'notes' | 'warnings', string[]> {
  const own = precedences.filter(({ second }) => second === service)
  const callees = own.filter(({ first, callee }) => first === callee).map(({ first }) => first)
  const callers = own
    .filter(({ first, callee, isForEvents }) => first !== callee && !isForEvents)
    .map(({ first }) => first)
  const publishers = own.filter(({ isForEvents }) => isForEvents).map(({ first }) => first)
  const notes = [
    callees.length > 0 && `It changes after ${callees.join(', ')}, whose new version it may call`,
    callers.length > 0 && `It changes after ${callers.join(', ')}, which may still call its present version`,
    publishers.length > 0 && `It changes after ${publishers.join(', ')}, whose new events it may need`,
  ]

  const unordered = conflicts
    .filter(({ callee }) => callee === service)
    .map(({ first, second }) => (first === service ? second : first))
  const warnings = [...new Set(unordered)].map(
    (caller) =>
      `No order of ${service} and ${caller} suits both versions, so some of their calls may fail meanwhile. To avoid that, add methods and parameters in one deploy, and use or remove them in the next`,
  )
  return { notes: notes.filter((note) => note !== false), warnings }
}
