import { DeployError } from '../../../base/errors.ts'
import { type DeploymentStatus, withVersion } from '../../contract/deployment.ts'
import type { OperationKind } from '../../contract/operation.ts'
import type { Step, StoredOperation } from './operation.ts'

const VERBS: Readonly<Record<OperationKind, string>> = {
  deploy: 'deploying',
  rollback: 'rolling back',
  stop: 'stopping',
  start: 'starting',
  restart: 'restarting',
  scale: 'scaling',
  move: 'moving',
  remove: 'removing',
  drain: 'draining',
  restore: 'restoring',
  upgrade: 'upgrading',
  secret: 'rolling out a secret to',
  import: 'importing data into',
  route: 'routing hosts to',
  keep: 'moving data into volumes in',
  rotate: 'changing a database password in',
  'cluster-upgrade': 'upgrading',
  backup: 'backing up',
  variables: 'changing the variables of',
}

export function actorOf(by: string): string {
  return by.replace(/^person:/, '')
}

/** Says why a target is busy, and what to do about it. */
export function busyText({
  id,
  by,
  kind,
  subject,
  service = subject,
  isUndoing,
  cancellation,
}: StoredOperation): string {
  const wait = `wait for that to finish (p2p operations ${id} --follow)`
  return (isUndoing ?? cancellation)
    ? `the ${kind} operation on ${service} is being undone: ${wait}, or end it as it is (p2p operations cancel ${id} --force)`
    : `${actorOf(by)} is still ${VERBS[kind]} ${service}: ${wait}, or cancel it (p2p operations cancel ${id})`
}

export function busyError(operation: StoredOperation): DeployError {
  return new DeployError('P2P_DEPLOY_BUSY', busyText(operation), { operation: operation.id })
}

export function firstFailure(steps: readonly Pick<Step, 'state' | 'title' | 'message'>[]): string | undefined {
  const failed = steps.find(({ state }) => state === 'failed')
  return failed && `The step "${failed.title}" failed: ${failed.message}`
}

/** Says what a service runs, and where. */
export function serviceText({ deployment, instances, rollout, problems }: DeploymentStatus): string {
  const { service, generation, isStopped, job, count } = deployment
  const running = instances.filter(({ state }) => state === 'running')
  const nodes = [...new Set(running.map(({ nodeId }) => nodeId))].join(', ')
  const name = `${withVersion(service, deployment.version)} (generation ${generation})`
  if (isStopped || count === 0) return `${service} is ${running.length > 0 ? 'stopping' : 'stopped'}`
  if (rollout?.state === 'running') return `${name} is still rolling out`
  if (running.length > 0) return `${name} runs on ${nodes}`
  if (job) return `${name} is a job, and is not running now`
  return `${service} is not running${problems.length > 0 ? ` (see p2p why ${service})` : ''}`
}
