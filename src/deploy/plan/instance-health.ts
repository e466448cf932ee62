import { workText } from '../../base/services/running-work.ts'
import type { AssignmentReport } from '../model.ts'

/** The parts of an assignment that determine its health. */
export interface DesiredInstances {
  generation: number
  processGeneration: number
  instances: number
}

export type InstanceHealth =
  | { kind: 'good' }
  | { kind: 'fetching'; reason?: string }
  /** The node waits for something that has its own time limit, such as the exit of the previous instances. */
  | { kind: 'stopping'; reason: string }
  | { kind: 'starting'; reason?: string }
  /** The instances are unhealthy. `isFinal` is true if waiting longer would not help. */
  | { kind: 'bad'; reason: string; isFinal: boolean }

/** Counts the healthy instances of the given process generation. */
export function healthyCount(report: AssignmentReport | undefined, processGeneration: number | undefined): number {
  if (!report) return 0
  return report.instances.filter(
    ({ generation, state, health, isComplete }) =>
      (processGeneration === undefined || generation === processGeneration) &&
      (isComplete ?? (state === 'running' && health === 'healthy')),
  ).length
}

/** Whether any instance has a process, or is about to get one. */
export function isRunning({
  instances,
  finishing = [],
}: {
  instances: readonly { state: string }[]
  finishing?: readonly object[] | undefined
}): boolean {
  return finishing.length > 0 || instances.some(({ state }) => state !== 'stopped' && state !== 'failed')
}

/** Counts the restarts of instances of the given process generation. */
export function restartCount(report: AssignmentReport | undefined, processGeneration: number): number {
  const own = report?.instances.filter(({ generation }) => generation === processGeneration) ?? []
  return own.reduce((sum, { restarts }) => sum + restarts, 0)
}

/** Whether the instances of the given process generation have crashed no more often than their manifest allows. */
export function mayRetry(report: AssignmentReport | undefined, processGeneration: number): boolean {
  return (report?.instances ?? []).every((instance) => instance.generation !== processGeneration || instance.mayRetry)
}

/**
 * Compares a node's report with its assignment.
 * @param planFailure why the node did not accept its newest plan
 * @param restartsMax more restarts count as a failure; undefined when restarts do not matter
 */
export function healthOf(
  report: AssignmentReport | undefined,
  desired: DesiredInstances,
  planFailure: string | undefined,
  restartsMax: number | undefined,
): InstanceHealth {
  // The node has not accepted its plan yet. This does not mean that the version is faulty.
  if (!report || report.generation !== desired.generation) {
    return {
      kind: 'fetching',
      ...(planFailure !== undefined && { reason: `it did not accept its plan: ${planFailure}` }),
    }
  }
  // A user stopped the service on this node. This does not mean that the version is faulty.
  if (report.isStoppedHere) return { kind: 'good' }
  if (report.lacksData) return { kind: 'starting', reason: "the service's data is missing on this node" }
  // Download errors may be transient. Once the artifact is present, any failure is attributed to the version.
  if (!report.hasArtifact) {
    const { failure, unpackedPercent } = report
    const reason = failure ?? (unpackedPercent === undefined ? undefined : `unpacking, ${unpackedPercent} %`)
    return { kind: 'fetching', ...(reason !== undefined && { reason }) }
  }
  if (report.failure !== undefined) return { kind: 'bad', reason: report.failure, isFinal: true }
  if (report.isInstalling) return { kind: 'fetching', reason: 'installing its Python packages' }
  if (report.waitsForLease) return { kind: 'stopping', reason: 'waiting for the singleton lease' }
  if (report.awaitedWork) return { kind: 'stopping', reason: awaitedWorkText(report.awaitedWork) }
  if (report.waitsFor !== undefined) return { kind: 'starting', reason: `waiting for ${report.waitsFor}` }
  const own = report.instances.filter(({ generation }) => generation === desired.processGeneration)
  const failed = own.find(({ state }) => state === 'failed')
  if (failed) return { kind: 'bad', reason: failed.reason ?? 'it crashed too many times', isFinal: true }
  if (restartsMax !== undefined && !mayRetry(report, desired.processGeneration)) {
    const ended = own.find(({ state }) => state === 'backoff')
    if (ended || restartCount(report, desired.processGeneration) > restartsMax) {
      const reason = ended?.reason ?? own.find(({ restarts }) => restarts > 0)?.reason
      return { kind: 'bad', reason: reason ?? 'it exited unexpectedly (exit code unknown)', isFinal: true }
    }
  }
  if (healthyCount(report, desired.processGeneration) >= desired.instances) return readiness(report)
  if (report.waitsForPages) return { kind: 'stopping', reason: 'checking its pages' }
  const failing = own.find(({ state, health }) => state === 'running' && health === 'failing')
  if (failing)
    return {
      kind: 'bad',
      reason: `its health check is failing: ${failing.reason ?? 'no reason given'}`,
      isFinal: false,
    }
  const isAnyStopping = report.instances.some(({ state }) => state === 'stopping')
  if (isAnyStopping && own.every(({ state }) => state === 'stopping' || state === 'stopped'))
    return { kind: 'stopping', reason: `waiting for the ${own.length > 0 ? 'new' : 'previous'} instance to exit` }
  const reason = own.find(({ reason }) => reason !== undefined)?.reason
  return { kind: 'starting', ...(reason !== undefined && { reason }) }
}

function awaitedWorkText(work: NonNullable<AssignmentReport['awaitedWork']>): string {
  return `waiting up to ${Math.round(work.limitMs / 1_000)} s for ${workText(work)}, because the previous instance has to stop first`
}

/** A bucket's server passes its health check before it is set up and connected to its other copies. */
function readiness({ bucket }: AssignmentReport): InstanceHealth {
  if (!bucket?.isStarting) return { kind: 'good' }
  return { kind: 'starting', reason: bucket.failure ?? 'preparing the bucket' }
}
