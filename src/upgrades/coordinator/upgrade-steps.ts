import type { NodeId, NodeIdentity } from '../../base/cluster/identity.ts'
import { type ErrorCode, messageOf, P2PError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import { type Clock, delay, HOUR_MS } from '../../base/time.ts'
import { type DeploymentStatus, upgradeTarget } from '../../deploy/contract/deployment.ts'
import { actorOf, firstFailure } from '../../deploy/coordinator/operations/operation-text.ts'
import {
  type OperationRules,
  type PlannedStep,
  type Step,
  type StepContext,
  type StepResult,
  type StoredOperation,
  stepsOf,
} from '../../deploy/coordinator/operations/operation.ts'
import { type Caller, contextOfNode } from '../../service/index.ts'
import { type Upgrade, UPGRADE_AGENT_SERVICE, UPGRADES_SERVICE } from '../contract/upgrade.ts'
import { isBad, isOpen, stepUpgrade, withState } from '../plan/step-upgrade.ts'
import type { UpgradeRecord } from './upgrade-record.ts'

declare module '../../deploy/coordinator/operations/operation.ts' {
  interface FeatureActions {
    /** Has a node switch to another release, and waits for its result. `upgrade` is the key of the record that has the node's state. */
    'switch-release': { upgrade: string; nodeId: NodeId }
  }
}

/** Maximum time for a node to report success once its turn starts or its download last made progress. A node normally gives up on its own much earlier. */
const NODE_MS_MAX = 10 * 60_000
const REQUEST_TIMEOUT_MS = 15_000
/** Delay before retrying after a node was busy or unreachable, or the disk was full. */
const RETRY_MS = 5_000
/** Maximum time to wait for a node's running jobs and `p2p exec` commands to finish. */
const BUSY_MS_MAX = HOUR_MS
const RESULT_UNKNOWN = 'A later upgrade has replaced the record of this one, so its result is unknown'
/** Errors returned by a node that is starting or stopping. */
const NOT_REACHED: ReadonlySet<ErrorCode> = new Set([
  'P2P_RPC_NO_INSTANCE',
  'P2P_RPC_METHOD_NOT_FOUND',
  'P2P_SERVICE_NOT_FOUND',
  'P2P_NETWORK_NODE_UNKNOWN',
])

export interface UpgradeStepNeeds {
  clock: Clock
  random: Random
  log: Logger
  identity: NodeIdentity
  calls: Caller
  record: UpgradeRecord
  /** Returns the deployed services. A node is not restarted until their jobs and `p2p exec` commands on that node have finished. */
  deployments: () => readonly Pick<DeploymentStatus, 'deployment' | 'job' | 'commandsOn'>[]
  /** Called before a node is asked to upgrade. A retryable error postpones the request. */
  prepareRestart?: ((nodeId: NodeId) => Promise<void>) | undefined
}

/** Plans a step for each node, which needs those of the previous wave. */
export function upgradeSteps(upgrade: Upgrade): PlannedStep[] {
  const { key, waves } = upgrade
  const target = upgradeTarget(upgrade)
  const order = waves.flat()
  return waves.flatMap((wave, index) => {
    const needs = (waves[index - 1] ?? []).map((nodeId) => order.indexOf(nodeId))
    return wave.map((nodeId): PlannedStep => {
      return { action: 'switch-release', title: `Upgrade ${nodeId} to ${target}`, upgrade: key, nodeId, needs }
    })
  })
}

function upgradeKeyOf(operation: StoredOperation): string | undefined {
  return stepsOf(operation, 'switch-release')[0]?.upgrade
}

/** Runs the step. Its deadlines start again under a new leader. */
export async function switchRelease(
  needs: UpgradeStepNeeds,
  { upgrade: key, nodeId, isUndo }: Step<'switch-release'>,
  context: StepContext<'switch-release'>,
): Promise<StepResult> {
  const { clock, log, record } = needs
  let turnMs = clock.nowMs()
  let busySinceMs: number | undefined

  /** Returns the node's next state, if this leader has a reason to change it. */
  async function advance(upgrade: Upgrade): Promise<((current: Upgrade) => Upgrade) | undefined> {
    const nowMs = clock.nowMs()
    const isDue = stepUpgrade(upgrade, clock.wallMs()).ask.includes(nodeId)
    const work = isDue && !upgrade.interrupts ? workOn(needs, nodeId) : ''
    busySinceMs = work === '' ? undefined : (busySinceMs ?? nowMs)
    if (busySinceMs !== undefined) {
      turnMs = nowMs
      if (nowMs - busySinceMs < BUSY_MS_MAX) return ifWaiting(nodeId, 'waiting', `${work} is still running`)
      const late = `${work} is still running after an hour. Retry the upgrade later, or use --interrupt`
      return ifWaiting(nodeId, 'failed', late)
    }
    if (nowMs - Math.max(turnMs, record.progressMs(nodeId)) >= NODE_MS_MAX) {
      const reason = `it did not report healthy within ${NODE_MS_MAX / 60_000} min; check its log`
      return (current) => withState(current, nodeId, 'failed', reason)
    }
    if (!isDue) return undefined
    // An unreachable node is asked again until its deadline; a refusal is final.
    return context.waitFor(
      requestSwitch(needs, upgrade, nodeId, context.signal).then(
        () => ifWaiting(nodeId, 'fetching'),
        (error: unknown) => (isTransient(error) ? undefined : ifWaiting(nodeId, 'failed', messageOf(error))),
      ),
    )
  }

  for (;;) {
    const { changed } = record
    const upgrade = record.find(key)
    const node = upgrade?.nodes.find((each) => each.nodeId === nodeId)
    if (!upgrade || !node) return { state: 'failed', message: RESULT_UNKNOWN }
    if (node.state === 'done') return { state: 'succeeded' }
    if (isBad(node.state)) return { state: 'failed', message: node.reason ?? node.state }
    if (upgrade.state !== 'running' || (isUndo && node.state === 'waiting')) return { state: 'skipped' }
    context.report(node.reason ?? node.state)
    const next = await advance(upgrade)
    context.signal.throwIfAborted()
    try {
      if (next) await record.change(key, next)
    } catch (error) {
      log.error('Failed to store upgrade progress; will retry', { reason: messageOf(error) })
    }
    const pause = new AbortController()
    await context.waitFor(Promise.race([changed, delay(clock, RETRY_MS, pause.signal)])).finally(() => pause.abort())
  }
}

/** A report that arrived in the meantime is newer than what the step has found out. */
function ifWaiting(nodeId: NodeId, state: 'waiting' | 'fetching' | 'failed', reason?: string) {
  return (upgrade: Upgrade): Upgrade =>
    upgrade.nodes.some((node) => node.nodeId === nodeId && node.state === 'waiting')
      ? withState(upgrade, nodeId, state, reason)
      : upgrade
}

/** Describes the jobs and commands that would be killed if the node were restarted. Returns an empty string if there are none. */
function workOn({ deployments }: UpgradeStepNeeds, nodeId: NodeId): string {
  const work = deployments().flatMap(({ deployment: { service }, job, commandsOn }) => [
    ...(job?.runs.some((run) => run.nodeId === nodeId && run.state === 'running') ? [`job ${service}`] : []),
    ...(commandsOn?.includes(nodeId) ? [`a p2p exec command for ${service}`] : []),
  ])
  return work.join(', ')
}

async function requestSwitch(
  needs: UpgradeStepNeeds,
  { key, digest, version }: Upgrade,
  nodeId: NodeId,
  signal: AbortSignal,
): Promise<void> {
  await needs.prepareRestart?.(nodeId)
  const context = contextOfNode(needs, needs.identity, UPGRADES_SERVICE, REQUEST_TIMEOUT_MS, signal)
  await needs.calls.call(`${UPGRADE_AGENT_SERVICE}/switch`, { upgrade: key, digest, version }, context, nodeId)
}

function isTransient(error: unknown): boolean {
  return error instanceof P2PError && (error.facts.retryable || NOT_REACHED.has(error.code))
}

export function clusterUpgradeRules({ clock, record }: UpgradeStepNeeds): OperationRules {
  return {
    // A node cannot be interrupted while it switches, and no other upgrade may restart the next node meanwhile.
    cancel(operation) {
      const upgrade = upgradeKeyOf(operation) ?? ''
      return (record.find(upgrade)?.nodes ?? [])
        .filter(({ state }) => isOpen(state))
        .map(({ nodeId }) => ({ action: 'switch-release', title: `Wait for ${nodeId} to finish`, upgrade, nodeId }))
    },
    async finish(operation) {
      const { state, cancellation, message, steps } = operation
      const key = upgradeKeyOf(operation) ?? ''
      // The record ends by itself, unless the operation was cut short.
      const reason = cancellation ? `cancelled by ${actorOf(cancellation.by)}` : (message ?? firstFailure(steps))
      await record.change(key, (upgrade) =>
        state === 'failed' && reason !== undefined ? { ...upgrade, state, reason, endedAtMs: clock.wallMs() } : upgrade,
      )
      const upgrade = record.find(key)
      if (!upgrade) return RESULT_UNKNOWN
      const done = upgrade.nodes.filter((node) => node.state === 'done').length
      const result = `Nodes upgraded to ${upgradeTarget(upgrade)}: ${done} of ${upgrade.nodes.length}`
      return upgrade.reason === undefined || cancellation ? result : `${result}. ${upgrade.reason}`
    },
  }
}
