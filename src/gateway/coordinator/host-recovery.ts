import { isDeepStrictEqual } from 'node:util'
import { DeployError, messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Membership } from '../../base/cluster/member.ts'
import { type Recovery, RECOVERY_WORDS } from '../../base/cluster/recovery.ts'
import type { Gateway, GatewayPlan, Host, HostCertificate } from '../contract/gateway-admin.ts'
import type { HostDifferences, HostRecovery } from '../contract/host-recovery.ts'
import { formatHost } from '../host-name.ts'
import { hostsOf } from '../host-table.ts'
import type { PlanRevisions } from './plan-revisions.ts'
import type { StoredGateways } from './stored-gateways.ts'
import type { StoredHosts } from './stored-hosts.ts'

interface HostRecoveryNeeds {
  membership: Membership
  recovery: Pick<Recovery, 'source'>
  revisions: PlanRevisions
  hosts: StoredHosts
  gateways: StoredGateways
  /** Stores a certificate that was uploaded or issued after the backup. */
  adoptCertificate(certificate: HostCertificate): Promise<void>
}

/** What the other nodes have reported. */
interface Survey {
  /** Plans that are newer than the backup, newest first. */
  newer: GatewayPlan[]
  hasSignedPlan: boolean
  /** Nodes that were gateways at the time of the backup but are not gateways now. */
  removed: NodeId[]
  silent: HostDifferences['silent_gateways']
}

/** Compares the hosts in a restored vault with the signed plans that the gateways serve, and can adopt those plans. */
export class GatewayRecovery implements HostRecovery {
  readonly #needs: HostRecoveryNeeds

  constructor(needs: HostRecoveryNeeds) {
    this.#needs = needs
  }

  async differences(): Promise<HostDifferences> {
    const { newer, removed, silent } = await this.#survey()
    const [newest] = newer
    return {
      hosts: newest ? hostDifferences(this.#needs.hosts.list(), storedHostsOf(newest)) : [],
      gateways: [
        ...newer.flatMap(({ gateway }) => this.#gatewayDifference(gateway)),
        ...removed.map((nodeId) => ({ node_id: nodeId, change: 'removed' as const })),
      ],
      silent_gateways: silent,
    }
  }

  async settle(isAdopting: boolean): Promise<void> {
    const { hosts, gateways, revisions, recovery } = this.#needs
    const { newer, hasSignedPlan, removed, silent } = await this.#survey()
    const [unknown] = silent
    if (isAdopting && unknown && !hasSignedPlan) {
      const message = `Cannot determine the hosts on gateway ${unknown.node_id}: ${unknown.reason}. Try again, or use the hosts from the ${RECOVERY_WORDS[recovery.source].origin}: p2p recovery confirm --hosts backup`
      throw new DeployError('P2P_DEPLOY_BUSY', message, { nodes: silent.map(({ node_id }) => node_id) })
    }
    const [newest] = newer
    if (isAdopting && newest) {
      await hosts.replaceAll(storedHostsOf(newest))
      for (const certificate of newest.certificates) await this.#needs.adoptCertificate(certificate)
    }
    for (const { gateway } of newer) await gateways.rediscover(gateway, isAdopting)
    if (isAdopting) for (const nodeId of removed) await gateways.remove(nodeId)
    await revisions.continueAfter(newer)
  }

  #gatewayDifference(gateway: Gateway): HostDifferences['gateways'] {
    const stored = this.#needs.gateways.list().find(({ nodeId }) => nodeId === gateway.nodeId)
    return isDeepStrictEqual(stored, gateway) ? [] : [{ node_id: gateway.nodeId, change: stored ? 'changed' : 'added' }]
  }

  /**
   * Queries every other node, because any of them may have become a gateway since the backup. This node is skipped if its own plan was
   * restored from the backup.
   */
  async #survey(): Promise<Survey> {
    const { membership, revisions, gateways, recovery } = this.#needs
    const stored = new Set(gateways.list().map(({ nodeId }) => nodeId))
    const nodes = new Set([...stored, ...membership.members().map(({ record }) => record.nodeId)])
    if (recovery.source === 'backup') nodes.delete(membership.self().record.nodeId)
    const survey: Survey = { newer: [], hasSignedPlan: false, removed: [], silent: [] }
    const ask = async (nodeId: NodeId): Promise<void> => {
      if (membership.get(nodeId)?.status !== 'alive') throw new Error('it is offline')
      const held = await revisions.heldBy(nodeId, new AbortController().signal)
      if (held.kind === 'unverified') throw new Error('its plan has no valid signature')
      if (held.kind === 'signed') {
        survey.hasSignedPlan = true
        if (held.isNewer) survey.newer.push(held.plan)
      } else if (stored.has(nodeId)) survey.removed.push(nodeId)
    }
    await Promise.all(
      [...nodes].map((nodeId) =>
        ask(nodeId).catch((error: unknown) => {
          if (stored.has(nodeId)) survey.silent.push({ node_id: nodeId, reason: messageOf(error) })
        }),
      ),
    )
    survey.newer.sort((a, b) => (b.revision ?? 0) - (a.revision ?? 0))
    return survey
  }
}

/** Fields of a host that are not settings. */
const NOT_SETTINGS: ReadonlySet<string> = new Set(['name', 'path', 'service', 'redirect', 'project', 'by', 'atMs'])

function hostDifferences(inBackup: readonly Host[], onNodes: readonly Host[]): HostDifferences['hosts'] {
  const before = new Map(inBackup.map((host) => [formatHost(host), host]))
  const after = new Map(onNodes.map((host) => [formatHost(host), host]))
  return [...new Set([...before.keys(), ...after.keys()])].sort().flatMap((host) => {
    const old = before.get(host)
    const current = after.get(host)
    const keys = Object.keys({ ...old, ...current }) as (keyof Host)[]
    const changed = keys.filter((key) => !NOT_SETTINGS.has(key) && !isDeepStrictEqual(old?.[key], current?.[key]))
    if (targetOf(old) === targetOf(current) && changed.length === 0) return []
    return { host, in_backup: targetOf(old), on_nodes: targetOf(current), changed_settings: changed.map(settingName) }
  })
}

function storedHostsOf(plan: GatewayPlan): Host[] {
  return hostsOf(plan).map(({ bucket: _bucket, ...host }) => host)
}

function targetOf(host: Host | undefined): string | null {
  return host?.service ?? host?.redirect ?? null
}

const FLAG_NAMES: Partial<Record<keyof Host, string>> = {
  passwordHash: 'password',
  timeoutMs: 'timeout',
  bodyBytesMax: 'max-body',
  stripPrefix: 'strip-prefix',
  headers: 'header',
  rateLimit: 'rate-limit',
  fileRules: "the file's rate-limit or deny",
}

/** Returns the setting's flag name in `p2p hosts set`. */
function settingName(key: keyof Host): string {
  return FLAG_NAMES[key] ?? key
}
