import type { NodeId } from '../../base/cluster/identity.ts'
import { type Deployment, RELEASE_COMMAND_TIMEOUT_MS, type ReleaseCommandProgress } from '../contract/deployment.ts'
import type { AssignmentReport } from '../model.ts'

/** Time allowed for choosing a node and fetching the bundle, in addition to the release command's own timeout. */
const START_MS_MAX = 15 * 60_000
const APPLICATION_NAME_LENGTH_MAX = 63

/** One run of a release command, as part of a rollout. It is stored before a node starts it, and is never retried. */
export interface ReleaseCommandRun extends ReleaseCommandProgress {
  id: string
  /** The node that runs the command. It does not change once it is chosen. */
  nodeId?: NodeId
  timeoutMs: number
  /** Time spent on the run so far, excluding coordinator downtime. */
  pendingMs: number
}

export interface ReleaseCommandInput {
  elapsedMs: number
  /** Returns the node on which the command can start now, or the reason why there is none. */
  releaseCommandNode(): { nodeId: NodeId } | { reason: string }
  isGone(nodeId: NodeId): boolean
  report(nodeId: NodeId): AssignmentReport | undefined
  planFailure(nodeId: NodeId): string | undefined
}

export function beginReleaseCommand(
  { generation, releaseTimeoutMs }: Pick<Deployment, 'generation' | 'releaseTimeoutMs'>,
  wallMs: number,
): ReleaseCommandRun {
  // Generations can repeat after a backup is restored, so the ID includes the time.
  return {
    id: `${generation}-${wallMs}`,
    state: 'waiting',
    timeoutMs: releaseTimeoutMs ?? RELEASE_COMMAND_TIMEOUT_MS,
    pendingMs: 0,
  }
}

/** Returns the application name of a run's sessions in PostgreSQL. One that the server would cut is replaced by one that names no service. */
export function releaseCommandSessionName(service: string, runId: string): string {
  const name = `${service} release ${runId.replace('-', '').slice(-6)}`
  return name.length <= APPLICATION_NAME_LENGTH_MAX ? name : 'p2p-release'
}

export function isReleaseCommandActive(
  run: ReleaseCommandRun | undefined,
): run is ReleaseCommandRun & { state: 'waiting' | 'running' } {
  return run?.state === 'waiting' || run?.state === 'running'
}

/** Advances an unfinished run. The node enforces the timeout; the limit here covers a node that never reports. */
export function stepReleaseCommand(before: ReleaseCommandRun, input: ReleaseCommandInput): ReleaseCommandRun {
  const { reason: _earlier, ...rest } = before
  // In the first step, the elapsed time predates the deploy, so it is not counted.
  const isFirst = before.nodeId === undefined && before.reason === undefined
  const run = advanceReleaseCommand({ ...rest, pendingMs: before.pendingMs + (isFirst ? 0 : input.elapsedMs) }, input)
  if (!isReleaseCommandActive(run) || releaseCommandDueMs(run) > 0) return run
  const what = run.state === 'waiting' ? 'did not start in time' : 'did not report a result in time'
  return { ...run, state: 'failed', reason: run.reason === undefined ? what : `${what}: ${run.reason}` }
}

/** Returns the time until an unfinished run fails. */
export function releaseCommandDueMs({ state, timeoutMs, pendingMs }: ReleaseCommandRun): number {
  return START_MS_MAX + (state === 'running' ? timeoutMs : 0) - pendingMs
}

/** Describes an unfinished or failed run, as the reason of its rollout. */
export function releaseCommandText({ state, nodeId, reason }: ReleaseCommandRun): string {
  const command = nodeId === undefined ? 'the release command' : `the release command on ${nodeId}`
  if (state === 'failed') return `${command} ${reason ?? 'failed'}`
  return `${command} is ${state === 'running' ? 'running' : 'starting'}${reason === undefined ? '' : `: ${reason}`}`
}

function advanceReleaseCommand(run: ReleaseCommandRun, input: ReleaseCommandInput): ReleaseCommandRun {
  const { nodeId } = run
  if (nodeId === undefined) return { ...run, ...input.releaseCommandNode() }
  if (input.isGone(nodeId)) {
    return { ...run, state: 'failed', reason: 'has an unknown result, because the node went offline' }
  }
  const reported = input.report(nodeId)?.release
  if (reported?.id === run.id) return { ...run, ...reported }
  const reason = input.planFailure(nodeId)
  return reason === undefined ? run : { ...run, reason }
}
