import { formatBytes } from '../../base/binary/bytes.ts'
import { nodeList } from '../../base/cluster/peer-paths.ts'
import { withoutUndefined } from '../../base/json/without-undefined.ts'
import type { ObservedService } from '../../deploy/coordinator/deployment-features.ts'
import { deploymentOf } from '../../deploy/plan/index.ts'
import type { BucketCopyStatus, BucketStatus } from '../contract/bucket-schemas.ts'
import type { BucketCopy } from '../contract/layout.ts'
import {
  BUCKET_QUORUM,
  hasLostData,
  intactCopies,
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

  const [usage] = servingNodes(plan, reportOf).flatMap((nodeId) => reportOf(nodeId)?.bucket?.usage ?? [])
  const ofCopies = plan.bucketLayout ? copiesProblem(service, copies) : singleCopyProblem(service)
  const problem = ofCopies ?? quotaProblem(service, usage?.sizeBytes)
  return withoutUndefined({ copies, objects: usage?.objects, sizeBytes: usage?.sizeBytes, problem })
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
  return { state: isUpToDate(plan, copy.nodeId, reportOf) ? 'serving' : 'copying' }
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
  const { phase, kept } = service.plan.bucketLayout ?? {}
  const working = copies.filter((copy) => !faulty.includes(copy))
  const hasQuorum = working.length >= BUCKET_QUORUM || phase === 'starting'
  const text = faulty.map(faultText).join('. ')

  if (!hasQuorum || !working.some(({ isComplete }) => isComplete))
    return { kind: 'down', text, remedy: outageRemedy(service, faulty) }
  if (phase === 'merging')
    return { kind: 'changing', text: `Requests wait until ${kept} has every object`, remedy: WAIT }
  if (faulty[0]) return { kind: 'degraded', text, remedy: faultRemedy(service, faulty[0]) }

  if (copies.every(({ state }) => state === 'serving')) return undefined
  const added = copies.flatMap(({ nodeId, isComplete }) => (isComplete ? [] : nodeId))
  const progress =
    added.length > 0
      ? `Its objects are being copied to ${nodeList(added)}`
      : 'Its copies are catching up with each other'
  return { kind: 'changing', text: progress, remedy: WAIT }
}

function faultText({ nodeId, state, reason }: BucketCopyStatus): string {
  return `Its copy on ${nodeId} ${FAULTS[state]}${reason === undefined ? '' : `: ${reason}`}`
}

function faultRemedy(service: ObservedService, copy: BucketCopyStatus): string {
  const { plan, reportOf } = service
  // While a new copy is being filled, Garage needs both of the earlier ones.
  if (copy.isComplete && intactCopies(plan, reportOf).length === 1) return outageRemedy(service, [copy])
  if (copy.state === 'offline')
    return `Start ${copy.nodeId} again. After ten minutes, another node gets its copy, if there is one`
  return `Fix that on ${copy.nodeId}. If the copy is damaged, run: p2p bucket rebuild ${plan.service} ${copy.nodeId}`
}

function outageRemedy({ plan, reportOf, bestCopy }: ObservedService, faulty: readonly BucketCopyStatus[]): string {
  const repair = `Bring back ${faulty.map(({ nodeId }) => nodeId).join(' or ')}`
  const [intact, other] = intactCopies(plan, reportOf)
  if (other) return `Fix that. See: p2p why ${faulty[0]?.nodeId}`
  if (!intact) return [repair, bestCopy() ?? []].flat().join('. ')
  return `${repair}. If that is not possible, continue with the copy on ${intact.nodeId}, which may lack the latest uploads: p2p bucket recover ${plan.service} --accept-loss`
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
