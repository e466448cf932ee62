import type { NodeId } from '../../base/cluster/identity.ts'
import { type Recovery, requireConfirmed } from '../../base/cluster/recovery.ts'
import { DeployError, messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Step, StoredOperation } from '../../deploy/coordinator/operations/operation.ts'
import type { OperationRunner } from '../../deploy/coordinator/operations/operation-runner.ts'
import type { OperationStore } from '../../deploy/coordinator/operations/operation-store.ts'
import type { ConfigureRequest } from './configure-backups.ts'
import type { BackupOperation } from '../contract/service-backups.ts'
import type { BackupTurns } from './backup-work.ts'

const RUNNING_MAX = 4
/** The author of the operations that a schedule begins. */
export const SCHEDULE = 'schedule'

/** `open` completes a default schedule, and `relocate` continues one on another node. */
export type BackupRequest =
  | { type: 'backup'; point?: string | undefined; isInterim?: true }
  | { type: 'scan'; nodeId: NodeId }
  | { type: 'set'; change: ConfigureRequest }
  | { type: 'verify' | 'open' | 'relocate' }

declare module '../../deploy/coordinator/operations/operation.ts' {
  interface FeatureActions {
    /** The only step of an operation of the kind `backup`. `progress` is set at its end. */
    backup: {
      directory: string
      request: BackupRequest
      progress?: Pick<BackupOperation, 'phase' | 'bytes' | 'total_bytes' | 'check_ms'>
    }
  }
}

const TITLES: Readonly<Record<BackupRequest['type'], string>> = {
  backup: 'Back up',
  verify: 'Test the backup of',
  scan: 'Read the backups of',
  set: 'Set up the backups of',
  open: 'Set up the backups of',
  relocate: 'Choose another node for the backups of',
}

export function kindOf({ type }: BackupRequest): BackupOperation['kind'] {
  return type === 'open' || type === 'relocate' ? 'set' : type
}

export interface BackupOperationsNeeds {
  log: Logger
  recovery: Recovery
  operations: Pick<OperationStore, 'all' | 'get' | 'background'>
  runner(): Pick<OperationRunner, 'begin' | 'ended'>
}

interface Parts {
  turns: BackupTurns
  /** Returns a service that uses a directory. Whoever may see that service may see the directory's operations. */
  serviceOf(name: string): string
}

/** Begins the stored operations on each directory's backups, and describes them. */
export class BackupOperations {
  readonly #needs: BackupOperationsNeeds & Parts
  /** The operations that are being stored. */
  readonly #starting = new Set<{ name: string; begun?: Promise<unknown> }>()
  #isStopped = false

  constructor(needs: BackupOperationsNeeds & Parts) {
    this.#needs = needs
  }

  /** Newest first. */
  of(name: string): StoredOperation[] {
    return this.#needs.operations
      .background()
      .filter(({ steps: [step] }) => step?.action === 'backup' && step.directory === name)
      .toReversed()
  }

  statusOf({ id: number, state, message, steps }: StoredOperation): BackupOperation {
    const step = steps[0] as Step<'backup'>
    const id = String(number)
    const inProgress = this.#needs.turns.of(step.directory).find((each) => each.id === id)
    return {
      id,
      kind: kindOf(step.request),
      phase: 'waiting',
      bytes: 0,
      notes: [...(step.notes ?? [])],
      ...step.progress,
      ...inProgress,
      state: state === 'succeeded' && step.state === 'skipped' ? 'skipped' : state,
      message,
    }
  }

  /** Also counts the steps of restores, and cancelled work that has yet to stop. */
  running(name: string): number {
    const stored = this.#runningIds(name)
    const others = this.#needs.turns.of(name).filter(({ id }) => !stored.includes(Number(id)))
    return this.#startingOn(name).length + stored.length + others.length
  }

  /** Resolves once the operations that have been started so far have ended, or this node stops leading. */
  async settled(name: string): Promise<void> {
    await Promise.allSettled(this.#startingOn(name).map(async ({ begun }) => begun))
    await Promise.allSettled(this.#runningIds(name).map((id) => this.#needs.runner().ended(id)))
    await this.#needs.turns.settled(name)
  }

  async ended({ id }: BackupOperation): Promise<BackupOperation> {
    await this.#needs.runner().ended(Number(id))
    return this.#get(Number(id))
  }

  /** The operation counts as running from the call on, and gets its turn in the order of the calls. */
  async start(name: string, request: BackupRequest, by: string): Promise<BackupOperation> {
    // A restored state may be wrong about where the data is.
    requireConfirmed(this.#needs.recovery, 'Service backups are paused')
    if (this.running(name) >= RUNNING_MAX) {
      const message = `${RUNNING_MAX} backup operations of ${name} are in progress or waiting. Try again when they have finished`
      throw new DeployError('P2P_DEPLOY_BUSY', message, { service: name })
    }
    const title = `${TITLES[request.type]} ${name}`
    const steps = [{ action: 'backup', directory: name, request, title, state: 'running' } as const]
    const planned = { kind: 'backup', scope: 'service', subject: this.#needs.serviceOf(name), by, steps } as const
    const starting: { name: string; begun?: Promise<unknown> } = { name }
    const forget = (): void => void this.#starting.delete(starting)
    this.#starting.add(starting)
    const begun = this.#needs.runner().begin(planned, [], forget).finally(forget)
    starting.begun = begun
    return this.#get((await begun).id)
  }

  /** Starts an operation that nobody waits for. If that fails, the work stays due. */
  startUnattended(name: string, request: BackupRequest, by: string): void {
    if (this.#isStopped) return
    this.start(name, request, by).catch((error: unknown) =>
      this.#needs.log.warning('Failed to begin a backup operation', { service: name, reason: messageOf(error) }),
    )
  }

  /** Waits for the work that stopping the runner interrupts. */
  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.allSettled([...this.#starting].map(async ({ begun }) => begun))
    await this.#needs.turns.allSettled()
  }

  #get(id: number): BackupOperation {
    return this.statusOf(this.#needs.operations.get(id) as StoredOperation)
  }

  #runningIds(name: string): number[] {
    return this.of(name).flatMap(({ id, state }) => (state === 'running' ? id : []))
  }

  #startingOn(name: string) {
    return [...this.#starting].filter((each) => each.name === name)
  }
}
