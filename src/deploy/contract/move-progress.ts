import { formatBytes } from '../../base/binary/bytes.ts'
import type { Internal } from '../../base/json/field-names.ts'
import type { DEPLOYMENT_STATUS } from './deployment-schemas.ts'

/** The part of a service's status that clients also have. */
type Status = Internal<typeof DEPLOYMENT_STATUS>

/** Progress is reported each time it advances by this many percentage points. */
const STEP = 10

interface MoveProgress {
  state: 'running' | 'succeeded' | 'failed'
  text: string
}

/** Describes how far the move of a service to a node has got. */
export function moveProgress(status: Status, node: string): MoveProgress {
  const { deployment, move, lastMove, problems, data, group = [deployment.service] } = status
  const running = (text: string): MoveProgress => ({ state: 'running', text })
  if (lastMove?.to === node && lastMove.failure !== undefined) {
    // With a problem, the rollback is waiting for the old node to return.
    if (move !== undefined && data?.problem === undefined) return running(`Rolling back: ${lastMove.failure}`)
    const stays = `${deployment.service} stays on ${lastMove.from} with its data`
    return { state: 'failed', text: [`Not moved: ${lastMove.failure}`, stays, ...problems].join('. ') }
  }
  if (hasArrived(status, node))
    return { state: 'succeeded', text: `Moved: ${group.join(', ')} ${group.length > 1 ? 'are' : 'is'} on ${node}` }
  if (move?.state === 'copying' && move.reason !== undefined) return running(`Waiting: ${move.reason}`)
  if (move?.phase === 'preparing' && move.copiedBytes === 0) return running(`Preparing ${node}`)
  if (move?.state === 'copying' && move.copiedBytes < move.sizeBytes) {
    const percent = Math.floor((move.copiedBytes / move.sizeBytes) * (100 / STEP)) * STEP
    return running(`Copying: ${percent} % of ${formatBytes(move.sizeBytes)}`)
  }
  if (move?.phase === 'preparing') return running('Copying the latest changes')
  // The move itself has stopped the service on the old node.
  const obstacles = problems.filter((text) => !move || !text.startsWith(`${move.from}: `))
  return running(`Starting on ${node}${obstacles.length === 0 ? '' : `: ${obstacles.join(' ')}`}`)
}

/** Whether the data has arrived, and the service is healthy on the node or deliberately stopped. */
function hasArrived({ deployment, instances, wanted, group, move }: Status, node: string): boolean {
  if (move?.state === 'copying' && move.to === node) return false
  return (
    deployment.isStopped ||
    deployment.job !== undefined ||
    (group !== undefined && wanted === 0) ||
    instances.some(({ nodeId, state, health }) => nodeId === node && state === 'running' && health === 'healthy')
  )
}

/** Returns the services that a move of their project has to name: one of each group that is not on the target yet. */
export function servicesToMove<Member extends Status>(
  members: readonly Member[],
  { to, from, withoutData }: { to: string; from?: string | undefined; withoutData?: boolean | undefined },
): Member[] {
  const moved: Member[] = []
  for (const status of members) {
    const { deployment, data } = status
    const places = placesOf(status)
    const isAway = places.some((nodeId) => nodeId !== to) || (withoutData && data?.lostOn?.includes(to))
    if (!isAway || (from !== undefined && !places.includes(from))) continue
    if (isUntied(status)) continue
    if (!moved.some((other) => other.group?.includes(deployment.service))) moved.push(status)
  }
  return moved
}

/** Returns the nodes that have a service's data, or else those that run it. */
export function placesOf({ data, instances }: Status): string[] {
  return [...new Set(data?.nodeIds ?? instances.map(({ nodeId }) => nodeId))]
}

/** Whether a service runs wherever there is room, so that a move of its project leaves it alone. */
function isUntied(status: Status): boolean {
  const { deployment, group, data } = status
  return (
    !group && (deployment.job !== undefined || deployment.count === 'every' || (!data && placesOf(status).length > 1))
  )
}
