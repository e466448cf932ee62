import { type UpgradeStatus, upgradeTarget } from '../../deploy/contract/deployment.ts'
import { displayName } from './deployment-events.ts'
import type { EventRecorder } from './event-store.ts'

/** Records P2P Core upgrades: their start, their result, and any nodes that rolled back. */
export function recordUpgradeEvent(recorder: EventRecorder, upgrade: UpgradeStatus, nowMs: number): void {
  const { number, fromVersion, nodes, state, reason, by } = upgrade
  const version = upgradeTarget(upgrade)
  const common = { timeMs: nowMs, kind: 'deploy' } as const
  for (const { nodeId, state: ofNode, reason: why } of nodes) {
    if (ofNode !== 'failed' && ofNode !== 'returned') continue
    const title =
      ofNode === 'returned'
        ? `${nodeId} rolled back from P2P Core ${version} to the previous release`
        : `${nodeId} failed to upgrade to P2P Core ${version}`
    recorder.observe(`upgrade/${number}/${nodeId}`, ofNode, () => ({
      ...common,
      type: 'upgrade-failed',
      severity: 'error',
      title,
      detail: why,
      nodeId,
    }))
  }
  recorder.observe('upgrade', `${number} ${state}`, () => {
    if (state === 'running') {
      const title = `${displayName(by)} started an upgrade to P2P Core ${version}`
      return {
        ...common,
        type: 'upgrade-started',
        severity: 'info',
        title,
        detail: `Upgrading ${nodes.length} nodes from ${fromVersion}.`,
      }
    }
    if (state === 'failed') {
      const title = `The upgrade to P2P Core ${version} failed`
      return { ...common, type: 'upgrade-failed', severity: 'error', title, detail: reason }
    }
    const detail = `Upgraded ${nodes.length} nodes from ${fromVersion}.`
    const title = `All nodes run P2P Core ${version}`
    return { ...common, type: 'upgrade-succeeded', severity: 'info', title, detail }
  })
}
