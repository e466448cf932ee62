import type { NodeId } from '../../../base/cluster/identity.ts'
import type { WrittenData } from '../../../runtime/contract/written-data.ts'
import { byValue, dataText, type OutsideData, recoveryAdvice } from '../../contract/outside-data.ts'
import type { DeployPlan } from '../../contract/deployment.ts'
import type { PlanReport } from '../../model.ts'
import { deploymentOf, type ServicePlan } from '../../plan/index.ts'
import { isCoveredBy, type KeptPath } from '../../plan/kept-paths.ts'

const WARNINGS_MAX = 3

type Reports = ReadonlyMap<NodeId, PlanReport>

/** @param stored the service's paths that are in volumes */
export function outsideDataOf(data: WrittenData, nodeId: NodeId, stored: readonly KeptPath[]): OutsideData {
  const isStored = ({ path }: { path: string }): boolean => stored.some((each) => isCoveredBy(path, each.path))
  const hasVolumes = data.items.length > 0 && data.items.every(isStored)
  return { ...data, id: `${nodeId}-${data.key}`, nodeId, hasVolumes }
}

/** Lists what the nodes report of a service, most valuable first. */
export function reportedOutsideData(
  reports: Reports,
  service: string,
  stored: readonly KeptPath[] = [],
): OutsideData[] {
  const found: OutsideData[] = []
  for (const [nodeId, { written = [] }] of reports) {
    for (const data of written) if (data.service === service) found.push(outsideDataOf(data, nodeId, stored))
  }
  return found.sort(byValue)
}

export function endsInstances({ from, to, replaces }: DeployPlan['nodes'][number]): boolean {
  return replaces || to < from
}

/** Warns, before a change, of the data of the instances that it would end. */
export function plannedLossWarnings(
  reports: Reports,
  { service, nodes }: Pick<DeployPlan, 'service' | 'nodes'>,
): string[] {
  const ending = nodes.filter(endsInstances).map(({ nodeId }) => nodeId)
  const running = reportedOutsideData(reports, service).filter(
    ({ nodeId, endedMs }) => endedMs === undefined && ending.includes(nodeId),
  )

  const warnings = running
    .filter(({ items }) => items.length > 0)
    .map(
      (data) =>
        `no volume holds ${dataText(data)}. New instances start without these files, which are set aside. ${recoveryAdvice(data, 'To move them into a volume')}`,
    )
  if (running.some(({ memoryDatabase }) => memoryDatabase)) warnings.push('its in-memory database will be emptied')
  return warnings.slice(0, WARNINGS_MAX)
}

/** Warns, before a change, of the data of the services that it would remove. */
export function plannedRemovalWarnings(reports: Reports, services: readonly string[]): string[] {
  return services.flatMap((service) => {
    const data = reportedOutsideData(reports, service).find(({ items, endedMs }) => !endedMs && items.length > 0)
    return data
      ? `${service} will be removed, and no volume holds ${dataText(data)}. No other service gets these files, which are set aside. See: p2p data ${service}`
      : []
  })
}

/** Warns of the data of the instances that a drain of their node ends. */
export function drainWarnings(reports: Reports, nodeId: NodeId): string[] {
  const running = (reports.get(nodeId)?.written ?? []).filter(({ items, endedMs }) => !endedMs && items.length > 0)
  return running.map(
    (data) =>
      `Warning: ${data.service} starts elsewhere without ${dataText(outsideDataOf(data, nodeId, []))}, which no volume holds. The only copy is set aside on ${nodeId}. See: p2p data ${data.service}`,
  )
}

/** Says what has become of the data of the instances that a service's last rollout ended. */
export function rolloutWarnings(reports: Reports, plan: ServicePlan): string[] {
  const { startedAtMs, endedAtMs = Infinity, state } = plan.rollout
  const { processGeneration, isStopped } = deploymentOf(plan)

  const isEnded = ({ generation, startedMs, endedMs, isCopied }: OutsideData): boolean => {
    if (isCopied || startedMs > endedAtMs) return false
    if (endedMs !== undefined) return endedMs >= startedAtMs
    // A rollout does not wait for its old instances to exit.
    return state === 'succeeded' && (isStopped || generation !== processGeneration)
  }
  return reportedOutsideData(reports, plan.service).filter(isEnded).flatMap(setAsideTexts).slice(0, WARNINGS_MAX)
}

/** Says what becomes of the data of a service that is about to be stopped or removed. */
export function removalNote(all: readonly OutsideData[]): string | undefined {
  const data = all.find(({ items, endedMs }) => !endedMs && items.length > 0)
  return data && `Set aside, without a backup: ${dataText(data)}. See: p2p data ${data.service}`
}

function setAsideTexts(data: OutsideData): string[] {
  const { service, items, omissions, endedMs, original, nodeId } = data
  const texts: string[] = []
  const cause = data.isRelease
    ? `the release command of ${service} wrote ${dataText(data)} outside its volumes, where the app cannot see that`
    : `${service} had ${dataText(data)} outside its volumes`
  if (items.length > 0)
    texts.push(`${cause}. The files are set aside. ${recoveryAdvice(data, 'To bring them back in a volume')}`)
  const place = original === undefined ? '' : `. They stay in ${original} on ${nodeId}`
  if (endedMs !== undefined && omissions.length > 0)
    texts.push(`${service} had files that could not be set aside: ${omissions.join(', ')}${place}`)
  return texts
}
