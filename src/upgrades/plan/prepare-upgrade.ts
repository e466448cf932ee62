import { compare, lt, valid } from 'semver'
import type { Member, NodeRecord } from '../../base/cluster/member.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Architecture } from '../../base/system/architecture.ts'
import { downgradeRefusal, isBelowFloor } from '../../base/version-floor.ts'
import { type DeployPlan, upgradeTarget } from '../../deploy/contract/deployment.ts'
import { architectureOf, nodejsObjections, reasonAgainstNodejs, runsNodejs } from './nodejs-change.ts'
import { upgradeWaves } from './step-upgrade.ts'

export interface UpgradeRequest {
  version: string
  /** A version of Node.js, or `installed`. Without it, each node keeps its Node.js. */
  nodejs?: string | undefined
  /** Set if only Node.js should change. `version` is then that of the user's command, which supplies the release. */
  keep?: boolean | undefined
  /** Nodes to upgrade; undefined for all online nodes. */
  nodes?: readonly NodeId[] | undefined
  /** Number of workers upgraded at a time. */
  batch: number
  /** Whether to allow downgrades and risky changes of Node.js, and to include nodes that already run the requested version. */
  force: boolean
}

/** A preview of an upgrade. Computing it has no side effects. */
export interface UpgradePlan {
  fromVersion: string
  toVersion: string
  /** Set if the request names a Node.js. `from` lists the versions that the nodes run. */
  nodejs?: { from: string[]; to: string; architectures: Architecture[] }
  waves: NodeId[][]
  /** Skipped nodes, with the reason. */
  leftOut: { nodeId: NodeId; why: string }[]
  /** Reasons why the upgrade would be rejected; empty if it would be accepted. */
  refusals: DeployPlan['refusals'][number][]
  /** The risks that `force` has accepted. Absent if there are none. */
  warnings?: string[]
}

/** Previews an upgrade: its changes and any reasons to reject it. Has no side effects. */
export function prepareUpgrade(request: UpgradeRequest, members: readonly Member[], leader: NodeId): UpgradePlan {
  const { version, nodejs, nodes, batch, force } = request
  const reasons = isBelowFloor(version) ? [downgradeRefusal(version)] : []
  const leftOut: UpgradePlan['leftOut'] = []

  for (const id of nodes ?? []) {
    if (!members.some(({ record }) => record.nodeId === id)) reasons.push(`unknown node ${id}`)
  }

  const requested = members.filter(({ record, status }) => {
    if (nodes && !nodes.includes(record.nodeId)) return false
    const why = reasonToSkip(record, status) ?? (nodejs === undefined ? undefined : reasonAgainstNodejs(record))
    if (why === undefined) return true
    if (nodes) reasons.push(`node ${record.nodeId} ${why}`)
    else leftOut.push({ nodeId: record.nodeId, why })
    return false
  })
  const targets = requested.flatMap(({ record }) => {
    if (force || !isUpToDate(record, request)) return record
    leftOut.push({
      nodeId: record.nodeId,
      why: `already runs ${upgradeTarget({ version: record.softwareVersion, nodejs })}`,
    })
    return []
  })

  const { obstacles, risks } = nodejsObjections(nodejs, targets)
  reasons.push(...obstacles, ...targets.flatMap((record) => reasonAgainstRelease(record, request) ?? []))
  if (!force) reasons.push(...risks.map((risk) => `${risk}: use --force to go ahead`))

  // A scheduled update of Node.js usually finds nothing to do, which is no failure unless a node was skipped.
  const isSettled = request.keep === true && requested.length === leftOut.length
  if (targets.length === 0 && reasons.length === 0 && !isSettled)
    reasons.push(`no nodes need upgrading to ${upgradeTarget(request)}`)

  const versions = targets.map(({ softwareVersion }) => softwareVersion).sort(compare)
  return {
    fromVersion: versions[0] ?? version,
    toVersion: version,
    ...(nodejs !== undefined && { nodejs: nodejsSummary(targets, nodejs) }),
    waves: upgradeWaves(targets, { batch, leader }),
    leftOut,
    refusals: reasons.map((message) => ({ code: 'P2P_DEPLOY_REFUSED', message })),
    ...(force && risks.length > 0 && { warnings: risks }),
  }
}

function reasonToSkip({ softwareVersion }: NodeRecord, status: Member['status']): string | undefined {
  if (isBelowFloor(softwareVersion))
    return `runs ${softwareVersion}, which is too old: install the release on its machine`
  return status === 'alive' ? undefined : `is ${status}: run the same command again when it is back online`
}

function isUpToDate(record: NodeRecord, { version, nodejs, keep }: UpgradeRequest): boolean {
  if (nodejs !== undefined && !runsNodejs(record, nodejs)) return false
  return keep === true || record.softwareVersion === version
}

function reasonAgainstRelease(
  { nodeId, softwareVersion: running }: NodeRecord,
  { version, keep, force }: UpgradeRequest,
): string | undefined {
  if (keep && running !== version)
    return `node ${nodeId} runs ${running}, but your CLI is ${version}: also name the package that it should run, such as p2p-core-${running}.tgz`
  if (!force && lt(version, running) && !isBelowFloor(version))
    return `${version} is older than ${running} on node ${nodeId}: use --force to downgrade`
  return undefined
}

function nodejsSummary(records: readonly NodeRecord[], to: string): NonNullable<UpgradePlan['nodejs']> {
  const from = new Set(records.flatMap(({ nodejs }) => valid(nodejs) ?? []))
  const architectures = new Set(records.flatMap((record) => architectureOf(record) ?? []))
  return { from: [...from].sort(compare), to, architectures: [...architectures].sort() }
}
