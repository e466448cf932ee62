import type { Component } from '../../base/component.ts'
import type { CaRotation, CaRotationAdmin } from '../contract/enrolment.ts'
import { messageOf, PkiError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Membership } from '../../base/cluster/member.ts'
import type { Clock, Timer } from '../../base/time.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import type { StoredRotation } from '../authority/authority-store.ts'
import type { CertificateAuthority } from '../authority/certificate-authority.ts'
import { planRotation, type RotationNode, type RotationStep } from './plan-rotation.ts'

/** How often a rotation polls for expired certificates. All other changes that affect a rotation arrive as events. */
const CHECK_INTERVAL_MS = 10_000

export interface CaRotationNeeds {
  ca: CertificateAuthority
  clock: Clock
  log: Logger
  /** Node ID of the coordinator itself. A rotation never skips the coordinator. */
  nodeId: NodeId
}

/**
 * Drives a CA rotation through its phases. All state is kept in the control store and in the members' gossip records, so a rotation resumes
 * after a crash.
 */
export class CaRotationDriver implements CaRotationAdmin {
  readonly #needs: CaRotationNeeds
  #membership: Membership | undefined
  /** Serialises changes, so that each sees the result of the previous one. */
  readonly #queue = new SerialQueue()

  constructor(needs: CaRotationNeeds) {
    this.#needs = needs
  }

  status(): CaRotation | undefined {
    const { rotation } = this.#needs.ca
    if (!rotation) return undefined
    const nodes = this.#nodes()
    const { waitingFor } = this.#plan(rotation, nodes)
    const isRoot = rotation.kind === 'root'
    return {
      kind: rotation.kind,
      phase: rotation.phase,
      started_at_ms: rotation.startedAtMs,
      phase_since_ms: rotation.phaseSinceMs,
      old_fingerprint: isRoot ? rotation.oldRoot : rotation.oldIssuing,
      new_fingerprint: isRoot ? rotation.newRoot : rotation.newIssuing,
      nodes_total: nodes.length,
      nodes_followed: nodes.length - waitingFor.length - rotation.leftBehind.filter((id) => isAmong(nodes, id)).length,
      waiting_for: waitingFor,
      left_behind: rotation.leftBehind,
    }
  }

  begin(kind: StoredRotation['kind']): Promise<CaRotation> {
    return this.#queue.run(async () => {
      await this.#needs.ca.beginRotation(kind)
      this.#needs.log.warning('CA rotation started', { kind, phase: this.#needs.ca.rotation?.phase })
      return this.status() as CaRotation
    })
  }

  finish({ force }: { force: boolean }): Promise<CaRotation> {
    return this.#queue.run(async () => {
      const { ca, log, nodeId } = this.#needs
      const current = this.status()
      if (!current)
        throw new PkiError('P2P_PKI_REQUEST_UNKNOWN', 'No CA rotation has been started. Start one with: p2p ca rotate')
      if (current.phase === 'done') return current
      const others = current.waiting_for.map(({ node_id: id }) => id).filter((id) => id !== nodeId)
      if (!force) {
        const names = current.waiting_for.map(({ node_id: id, status }) => `${id} (${status})`).join(', ')
        throw new PkiError(
          'P2P_PKI_ROTATION_WAITS',
          `The rotation is waiting for these nodes: ${names || 'none'}. It will continue automatically when they are ready. Use --force to skip them. Skipped nodes are disconnected until they obtain a new certificate`,
          { waitingFor: current.waiting_for.map(({ node_id: id }) => id) },
        )
      }
      log.warning('Continuing the CA rotation without some nodes', { nodes: others })
      await ca.advanceRotation({ leftBehind: others })
      return this.status() as CaRotation
    })
  }

  /** Advances a running rotation as members complete each phase. */
  follow(membership: Membership): Component {
    const unsubscribe: (() => void)[] = []
    let timer: Timer | undefined
    return {
      name: 'CA rotation',
      start: async () => {
        this.#membership = membership
        const { ca, clock } = this.#needs
        const check = (): void => {
          if (isInProgress(ca.rotation)) void this.#queue.run(() => this.#advance())
        }
        unsubscribe.push(membership.onChange(check), ca.onTrustChange(check), ca.revocations.onChange(check))
        timer = clock.every(CHECK_INTERVAL_MS, check)
        check()
      },
      stop: async () => {
        timer?.cancel()
        for (const stop of unsubscribe.splice(0)) stop()
        await this.#queue.settled
        this.#membership = undefined
      },
    }
  }

  /** Advances to the next phase if possible. Never rejects: a failed write is retried at the next check. */
  async #advance(): Promise<void> {
    const { ca, log } = this.#needs
    const { rotation } = ca
    if (!rotation || !this.#membership) return
    const { next } = this.#plan(rotation, this.#nodes())
    if (!next) return
    try {
      await ca.advanceRotation({ phase: next })
      log.warning('CA rotation entered next phase', { kind: rotation.kind, phase: next })
    } catch (error) {
      log.error('Failed to advance CA rotation', { phase: next, reason: messageOf(error) })
    }
  }

  #plan(rotation: StoredRotation, nodes: readonly RotationNode[]): RotationStep {
    return planRotation(rotation, nodes)
  }

  #nodes(): RotationNode[] {
    const { ca } = this.#needs
    return ca.validNodes().map((nodeId) => {
      const member = this.#membership?.get(nodeId)
      return {
        nodeId,
        status: member?.status ?? 'absent',
        trustedRoots: member?.record.trustedRoots ?? [],
        hasNewCertificate: member !== undefined && ca.isOfCurrentCa(member.record.certificateSerial),
      }
    })
  }
}

function isInProgress(rotation: StoredRotation | undefined): boolean {
  return rotation !== undefined && rotation.phase !== 'done'
}

function isAmong(nodes: readonly RotationNode[], nodeId: NodeId): boolean {
  return nodes.some((node) => node.nodeId === nodeId)
}
