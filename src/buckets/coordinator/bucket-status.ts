import { formatBytes } from '../../base/binary/bytes.ts'
import { nodeList } from '../../base/cluster/peer-paths.ts'
import { withoutUndefined } from '../../base/json/without-undefined.ts'
import type { ObservedService } from '../../deploy/coordinator/deployment-features.ts'
import { deploymentOf } from '../../deploy/plan/index.ts'
import type { BucketCopyStatus, BucketStatus } from '../contract/bucket-schemas.ts'
import { type BucketCopy, copyOn } from '../contract/layout.ts'
import {
  BUCKET_QUORUM,
  hasLostData,
  intactCopies,
  isReplaceable,
  isUpToDate,
  serverReport,
  servingNodes,
} from '../plan/bucket-copies.ts'

type BucketProblem = NonNullable<BucketStatus['problem']>

const QUOTA_WARNING_SHARE = 0.8
const WAIT = 'Wait for that to finish'
const FAULTS: Partial<Record<BucketCopyStatus['state'], string>> = {
  offline: 'is offline',
  lost: 'has lost its data',
  failing: 'is failing',
}

/** Describes a bucket's copies and size, and the most urgent of its problems. */
export function bucketStatus(service: ObservedService): BucketStatus {
  const { plan, reportOf } = service
  if (plan.nodes.length === 0) return { copies: [] }

  const planned = plan.bucketLayout?.copies ?? plan.nodes.map(({ nodeId }) => ({ nodeId, dataId: 0, isComplete: true }))
  const copies = planned.map((copy) => ({
    nodeId: copy.nodeId,
    isComplete: copy.isComplete,
    ...stateOf(service, copy),
    ...withoutUndefined({ version: reportOf(copy.nodeId)?.bucket?.version }),
  }))

  const reports = servingNodes(plan, reportOf).flatMap((nodeId) => reportOf(nodeId)?.bucket ?? [])
  const [usage] = reports.flatMap((report) => report.usage ?? [])
  const [missing] = reports.flatMap((report) => report.missing ?? []).sort((a, b) => b.count - a.count)
  const ofCopies = plan.bucketLayout ? copiesProblem(service, copies) : singleCopyProblem(service)
  const problem = ofCopies ?? quotaProblem(service, usage?.sizeBytes)
  return withoutUndefined({ copies, objects: usage?.objects, sizeBytes: usage?.sizeBytes, missing, problem })
}

function stateOf(service: ObservedService, copy: BucketCopy): Pick<BucketCopyStatus, 'state' | 'reason'> {
  const { plan, reportOf } = service
  if (!service.isOnline(copy.nodeId)) return { state: 'offline' }
  if (hasLostData(plan, copy, reportOf) || reportOf(copy.nodeId)?.lacksData) return { state: 'lost' }

  const reason = serverFailure(service, copy.nodeId) ?? instanceFailure(service, copy.nodeId)
  if (reason !== undefined) return { state: 'failing', reason }

  const report = serverReport(plan, copy.nodeId, reportOf)
  if (report?.serverId !== undefined && copy.receives) return { state: 'copying' }
  if (!report?.isServing) return { state: 'starting' }

  // A copy that was away answers correctly at once, with the help of another, but has yet to receive what it missed.
  // After all of them have restarted, none is behind the others.
  const upToDate = servingNodes(plan, reportOf).filter((nodeId) => isUpToDate(plan, nodeId, reportOf))
  return { state: upToDate.length === 0 || upToDate.includes(copy.nodeId) ? 'serving' : 'copying' }
}

function serverFailure({ plan, reportOf }: ObservedService, nodeId: string): string | undefined {
  const report = serverReport(plan, nodeId, reportOf)
  return report?.usage?.isDiskFull ? 'its disk is full' : report?.failure
}

function instanceFailure({ reportOf }: ObservedService, nodeId: string): string | undefined {
  const { failure, isStoppedHere, instances = [] } = reportOf(nodeId) ?? {}
  if (isStoppedHere) return 'a user has stopped it'
  const crashed = instances.find(({ state }) => state === 'backoff' || state === 'failed')
  return failure ?? (crashed && (crashed.reason ?? 'it has exited'))
}

/** A single copy that is offline, lost or crashing is reported like any other service with data. */
function singleCopyProblem(service: ObservedService): BucketProblem | undefined {
  const { plan, reportOf } = service
  const nodeId = plan.nodes[0]?.nodeId ?? ''
  const failure = serverFailure(service, nodeId)
  if (failure !== undefined)
    return { kind: 'down', text: `Its copy on ${nodeId} is failing: ${failure}`, remedy: `See: p2p why ${nodeId}` }

  if (!deploymentOf(plan).bucket?.copies || servingNodes(plan, reportOf).length === 0) return undefined
  if (plan.rollout.state === 'running') return { kind: 'changing', text: 'Its first copy is starting', remedy: WAIT }
  return {
    kind: 'degraded',
    text: 'It has one copy, because fewer than three online nodes can run it',
    remedy: 'Start or add nodes, and it gets its other copies automatically',
  }
}

function copiesProblem(service: ObservedService, copies: readonly BucketCopyStatus[]): BucketProblem | undefined {
  const faulty = copies.filter(({ state }) => state in FAULTS)
  const { plan, reportOf } = service
  const { phase, kept } = plan.bucketLayout ?? {}
  const working = copies.filter((copy) => !faulty.includes(copy) || storesUploads(service, copy))
  const broken = copies.filter((copy) => !working.includes(copy))
  const hasQuorum = working.length >= BUCKET_QUORUM || phase === 'starting'
  const text = faulty.map(faultText).join('. ')

  // While a new copy is being filled, Garage needs both of the earlier ones.
  const isAnyServing = servingNodes(plan, reportOf).length > 0
  const isBlocked = !isAnyServing && broken.some(isComplete) && working.filter(isComplete).length < BUCKET_QUORUM
  if (!hasQuorum || isBlocked || !working.some(isComplete))
    return { kind: 'down', text, remedy: outageRemedy(service, broken) }
  if (phase === 'merging')
    return { kind: 'changing', text: `Requests wait until ${kept} has every object`, remedy: WAIT }
  const worst = broken[0] ?? faulty[0]
  if (worst) return { kind: 'degraded', text, remedy: faultRemedy(service, worst) }

  if (copies.every(({ nodeId, state }) => state === 'serving' && isUpToDate(plan, nodeId, reportOf))) return undefined
  const added = copies.flatMap((copy) => (copy.isComplete ? [] : copy.nodeId))
  const progress =
    added.length > 0
      ? `Its objects are being copied to ${nodeList(added)}`
      : 'Its copies are catching up with each other'
  return { kind: 'changing', text: progress, remedy: WAIT }
}

/** A server that reports an error, such as a block that it cannot fetch, still stores uploads. Garage itself knows whether enough of them do. */
function storesUploads(service: ObservedService, { nodeId, state }: BucketCopyStatus): boolean {
  const { plan, reportOf } = service
  const report = serverReport(plan, nodeId, reportOf)
  if (state !== 'failing' || !report || report.usage?.isDiskFull) return false
  return instanceFailure(service, nodeId) === undefined && servingNodes(plan, reportOf).length > 0
}

function isComplete(copy: BucketCopyStatus): boolean {
  return copy.isComplete
}

function faultText({ nodeId, state, reason }: BucketCopyStatus): string {
  return `Its copy on ${nodeId} ${FAULTS[state]}${reason === undefined ? '' : `: ${reason}`}`
}

function faultRemedy(service: ObservedService, copy: BucketCopyStatus): string {
  const { plan, reportOf } = service
  if (copy.state === 'offline')
    return `Start ${copy.nodeId} again. After ten minutes, another node gets its copy, if there is one`

  const planned = copyOn(plan.bucketLayout, copy.nodeId)
  const canRebuild = planned !== undefined && isReplaceable(plan, planned, reportOf)
  if (copy.state === 'lost' && canRebuild) return 'Wait until the others have filled it again'

  const fix = `For the cause, run: p2p why ${copy.nodeId}`
  return canRebuild ? `${fix}. If the copy is damaged, run: p2p bucket rebuild ${plan.service} ${copy.nodeId}` : fix
}

function outageRemedy(
  { plan, reportOf, bestSourceText }: ObservedService,
  faulty: readonly BucketCopyStatus[],
): string {
  const repair = faulty
    .map(repairOf)
    .join(', or ')
    .replace(/^./, (letter) => letter.toUpperCase())
  const [intact, other] = intactCopies(plan, reportOf)
  if (other) return `Fix that. See: p2p why ${faulty[0]?.nodeId}`
  if (!intact) return [repair, bestSourceText() ?? []].flat().join('. ')
  return `${repair}. If that is not possible, continue with the copy on ${intact.nodeId}, which may lack the latest uploads: p2p bucket recover ${plan.service} --accept-loss`
}

function repairOf({ nodeId, state }: BucketCopyStatus): string {
  if (state === 'offline') return `bring back ${nodeId}`
  return state === 'lost' ? `attach the earlier disk of ${nodeId}` : `fix the copy on ${nodeId}`
}

function quotaProblem({ plan }: ObservedService, sizeBytes = 0): BucketProblem | undefined {
  const quotaBytes = (deploymentOf(plan).bucket?.quotaMb ?? Infinity) * 2 ** 20
  if (sizeBytes < QUOTA_WARNING_SHARE * quotaBytes) return undefined
  return {
    kind: 'full',
    text: `Its objects take ${formatBytes(sizeBytes)} of the ${formatBytes(quotaBytes)} that it may hold`,
    remedy: 'Raise its limit in p2p.yaml, or delete objects',
  }
}
