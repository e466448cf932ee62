import { compare, lt } from 'semver'
import type { Member } from '../../base/cluster/member.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { DeployPlan } from '../../deploy/contract/deployment.ts'
import { UPGRADE_AGENT_SERVICE } from '../contract/upgrade.ts'
import { upgradeWaves } from './step-upgrade.ts'

export interface UpgradeRequest {
  version: string
  /** Nodes to upgrade; undefined for all online nodes. */
  nodes?: readonly NodeId[] | undefined
  /** Number of workers upgraded at a time. */
  batch: number
  /** Whether to allow downgrades and to include nodes that already run the requested version. */
  force: boolean
}

/** A preview of an upgrade. Computing it has no side effects. */
export interface UpgradePlan {
  fromVersion: string
  toVersion: string
  waves: NodeId[][]
  /** Skipped nodes, with the reason. */
  leftOut: { nodeId: NodeId; why: string }[]
  /** Reasons why the upgrade would be rejected; empty if it would be accepted. */
  refusals: DeployPlan['refusals'][number][]
}

/** Previews an upgrade: its changes and any reasons to reject it. Has no side effects. */
export function prepareUpgrade(request: UpgradeRequest, members: readonly Member[], leader: NodeId): UpgradePlan {
  const { version, nodes, batch, force } = request
  const refusals: UpgradePlan['refusals'] = []
  const leftOut: UpgradePlan['leftOut'] = []
  const refuse = (message: string): void => void refusals.push({ code: 'P2P_DEPLOY_REFUSED', message })

  for (const id of nodes ?? []) {
    if (!members.some(({ record }) => record.nodeId === id)) refuse(`unknown node ${id}`)
  }
  const requested = members.filter(({ record, status }) => {
    if (nodes && !nodes.includes(record.nodeId)) return false
    const why = reasonToSkip(record, status)
    if (why === undefined) return true
    if (nodes) refuse(`node ${record.nodeId} ${why}`)
    else leftOut.push({ nodeId: record.nodeId, why })
    return false
  })
  const targets = requested.filter(({ record }) => {
    if (force || record.softwareVersion !== version) return true
    leftOut.push({ nodeId: record.nodeId, why: `already runs ${version}` })
    return false
  })
  for (const { record } of force ? [] : targets) {
    if (!lt(version, record.softwareVersion)) continue
    refuse(`${version} is older than ${record.softwareVersion} on node ${record.nodeId}: use --force to downgrade`)
  }
  if (targets.length === 0 && refusals.length === 0) refuse(`no nodes need upgrading to ${version}`)
  const versions = targets.map(({ record }) => record.softwareVersion).sort(compare)
  const records = targets.map(({ record }) => record)
  const waves = upgradeWaves(records, { batch, leader })
  return { fromVersion: versions[0] ?? version, toVersion: version, waves, leftOut, refusals }
}

function reasonToSkip(record: Member['record'], status: Member['status']): string | undefined {
  if (status !== 'alive') return `is ${status}: run the same command again when it is back online`
  if (record.services.some(({ name }) => name === UPGRADE_AGENT_SERVICE)) return undefined
  return `runs ${record.softwareVersion}, which does not support p2p upgrade: install the new version on it manually`
}
