import { isOnline } from '../../base/cluster/member.ts'
import { messageOf } from '../../base/errors.ts'
import { onOtherMachines } from '../../base/cluster/other-machines.ts'
import { MINUTE_MS } from '../../base/time.ts'
import type { BackupParts } from './backup-parts.ts'

/** The usual obstacle is that restic is not installed. */
const RETRY_MS = 10 * MINUTE_MS

/** Gives a cluster of several machines a default destination, unless a user has set or cleared one. See ADR 114. */
export class AutomaticDefault {
  readonly #parts: Pick<BackupParts, 'needs' | 'defaults'>
  #tried: { nodes: string; atMs: number } | undefined
  #choosing: Promise<void> | undefined
  #isStopped = false

  constructor(parts: Pick<BackupParts, 'needs' | 'defaults'>) {
    this.#parts = parts
  }

  /** Cheap enough to call after every change of the cluster. */
  check(): void {
    const { needs, defaults } = this.#parts
    if (!defaults.isUndecided || this.#choosing || needs.recovery.pendingSinceMs !== undefined) return

    const online = needs.membership.members().flatMap((member) => (isOnline(member) ? member.record : []))
    const nodes = online.map(({ nodeId }) => nodeId).join()
    const nowMs = needs.clock.nowMs()
    if (this.#tried?.nodes === nodes && nowMs - this.#tried.atMs < RETRY_MS) return

    this.#tried = { nodes, atMs: nowMs }
    if (onOtherMachines(needs.membership.members(), needs.identity.nodeId).length > 0)
      this.#choosing = this.#choose().finally(() => (this.#choosing = undefined))
  }

  /** A check that is still running then stores nothing. */
  stop(): void {
    this.#isStopped = true
  }

  /** Never rejects. Data that is on the chosen node is backed up to another one. */
  async #choose(): Promise<void> {
    const { needs, defaults } = this.#parts
    const settings = { to: `node:${needs.identity.nodeId}` }
    try {
      await defaults.check(settings)
      if (this.#isStopped) return

      await defaults.save(settings, true)
      if (defaults.isAutomatic) needs.log.info('Data is now backed up to another node by default', settings)
    } catch (error) {
      needs.log.info('The cluster has no default destination for backups', { reason: messageOf(error) })
    }
  }
}
