import { type DeploymentStatus, versionText, withVersion } from '../../deploy/contract/deployment.ts'
import { UNVERSIONED } from '../../bundles/contract/artifact.ts'
import type { FailureCause } from '../../base/services/failure-cause.ts'
import type { NewTimelineEvent } from '../contract/timeline.ts'
import type { EventRecorder } from './event-store.ts'
import { spanText } from '../problems/wording.ts'

/** The subset of the coordinator's orchestrator that this module uses. */
export interface DeploymentSource {
  list(services?: readonly string[]): readonly DeployedService[]
  onChange(listener: (changed?: readonly string[]) => void): () => void
}

export interface DeployedService
  extends Partial<
    Pick<
      DeploymentStatus,
      | 'container'
      | 'hasActivity'
      | 'move'
      | 'hold'
      | 'replication'
      | 'bucket'
      | 'lastMove'
      | 'problems'
      | 'strays'
      | 'unusedDataOn'
      | 'outsideData'
      | 'leaseProblem'
      | 'leasedTo'
      | 'unreachableUses'
      | 'running'
      | 'healthy'
    >
  > {
  /** The cause of the first of `problems`. */
  cause?: FailureCause | undefined
  deployment: {
    service: string
    project?: string | undefined
    version: string
    by: string
    reason: string
    isStopped: boolean
    requires?: readonly string[]
    network?: string
    dependsOn?: DeploymentStatus['deployment']['dependsOn']
    uses?: DeploymentStatus['deployment']['uses']
    callsOnly?: readonly string[] | undefined
  }
  rollout?: Omit<NonNullable<DeploymentStatus['rollout']>, 'service' | 'nodes' | 'startedAtMs'>
  /** Desired number of instances. */
  wanted?: number
  /** Any problem with the location of the service's data. */
  data?: { nodeIds?: readonly string[]; problem?: { nodeId: string; text: string; remedy: string } }
  job?: Partial<NonNullable<DeploymentStatus['job']>>
}

/**
 * Records changes to a deployment on the timeline: a rollout starting or finishing, the service being moved, stopped or started, or a job run
 * being skipped.
 */
export function recordDeploymentEvent(recorder: EventRecorder, deployed: DeployedService, nowMs: number): void {
  const { deployment, rollout } = deployed
  const { service, by, isStopped } = deployment
  const common = { timeMs: nowMs, kind: 'deploy', service } as const
  let isJustStopped = false
  recorder.observe(`stopped/${service}`, String(isStopped), (previous) => {
    isJustStopped = isStopped
    if (isStopped) {
      return { ...common, type: 'service-stopped', severity: 'info', title: `${displayName(by)} stopped ${service}` }
    }
    return previous === undefined
      ? undefined
      : { ...common, type: 'service-started', severity: 'info', title: `${displayName(by)} started ${service}` }
  })
  if (rollout) {
    const { generation, state } = rollout
    recorder.observe(`rollout/${service}`, `${generation} ${state}`, (previous) => {
      // A stopped service has no instances to roll out, so only the change itself is an event, and the stop has its own.
      const isEmpty = isStopped && (state === 'running' || state === 'succeeded')
      if (isEmpty && (isJustStopped || previous?.startsWith(`${generation} `))) return undefined
      const event = rolloutEvent(service, deployment, isEmpty ? { ...rollout, state: 'running' } : rollout)
      return event && { ...common, ...event }
    })
  }
  const { lastMove } = deployed
  if (lastMove) {
    const { id, from, to, failure, notes } = lastMove
    recorder.observe(`move/${service}`, id, () =>
      failure === undefined
        ? {
            ...common,
            type: 'service-moved',
            severity: 'info',
            title: `${service} moved from ${from} to ${to}`,
            ...(notes && { detail: notes.join('. ') }),
          }
        : {
            ...common,
            type: 'move-failed',
            severity: 'warning',
            title: `The move of ${service} to ${to} was rolled back`,
            detail: failure,
          },
    )
  }
  const { lastChange } = deployed.replication ?? {}
  if (lastChange) {
    const { kind, from, to, atMs } = lastChange
    recorder.observe(`primary/${service}`, String(atMs), () => ({
      ...common,
      type: 'primary-changed',
      severity: kind === 'switchover' ? 'info' : 'warning',
      title: `${service} ${kind === 'switchover' ? 'switched' : 'failed'} over from ${from} to ${to}`,
      ...(kind === 'forced' && { detail: 'A user accepted that confirmed commits may be lost.' }),
    }))
  }
  const leftOut = deployed.job?.leftOut
  // Record only one event for each stuck run, no matter how many later runs it blocks.
  if (leftOut) {
    recorder.observe(`left-out/${service}`, String(leftOut.sinceMs), () => ({
      ...common,
      type: 'run-left-out',
      severity: 'warning',
      title: `A run of ${service} was skipped`,
      detail: `The previous run is still in progress after ${spanText(nowMs - leftOut.sinceMs)}.`,
    }))
  }
}

function rolloutEvent(
  service: string,
  { by, reason: why }: DeployedService['deployment'],
  { state, fromVersion, toVersion, reason, done, wanted, generation }: NonNullable<DeployedService['rollout']>,
): Pick<NewTimelineEvent, 'type' | 'severity' | 'title' | 'detail'> | undefined {
  const isSameVersion = fromVersion === toVersion
  const name = withVersion(service, toVersion)
  switch (state) {
    case 'running': {
      const what = isSameVersion ? `changed ${name}` : `deployed ${name}`
      const from = fromVersion === undefined || isSameVersion ? '' : `Previously ${versionText(fromVersion)}. `
      return {
        type: 'deploy-started',
        severity: 'info',
        title: `${displayName(by)} ${what}`,
        detail: `${from}Generation ${generation}${why && `: ${why}`}`,
      }
    }
    case 'succeeded':
      return {
        type: 'deployed',
        severity: 'info',
        title: `${name} is deployed`,
        ...(wanted > 0 && { detail: `${done} of ${wanted} instances are healthy.` }),
      }
    case 'rolled-back':
      return {
        type: 'deploy-failed',
        severity: 'error',
        title: `${name} was rolled back${fromVersion === undefined || fromVersion === UNVERSIONED ? '' : ` to ${fromVersion}`}`,
        detail: reason,
      }
    case 'failed':
      return {
        type: 'deploy-failed',
        severity: 'error',
        title: `The deployment of ${name} failed`,
        detail: reason,
      }
    case 'superseded':
      return undefined
  }
}

/** Returns the display name for a caller label, such as `ada` for `person:ada`. */
export function displayName(label: string): string {
  const name = label.replace(/^(?:person|node):/, '')
  return name === '' || name === 'anonymous' ? 'Someone' : name
}
