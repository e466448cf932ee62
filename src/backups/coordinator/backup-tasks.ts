import { z } from 'zod'
import { toHex } from '../../base/binary/bytes.ts'
import { codeOf, messageOf } from '../../base/errors.ts'
import type { NodeId, NodeIdentity } from '../../base/cluster/identity.ts'
import type { Membership, NodeFeature } from '../../base/cluster/member.ts'
import type { Random } from '../../base/random.ts'
import { type Clock, delay } from '../../base/time.ts'
import { type Caller, contextOfNode } from '../../service/index.ts'
import { parseCredentials, requireOnline, requireSecret } from '../contract/destinations.ts'
import { type BackupSettings, destinationOf } from '../contract/service-backups.ts'
import {
  type BackupTask,
  isConnectionFailure,
  type RepositoryAccess,
  RESUME_MS_MAX,
  type StoreAccess,
  TASK_EVENT,
  TASK_IDLE_MS_MAX,
  type TaskResult,
} from '../contract/backup-task.ts'
import type { BackupWork } from './backup-work.ts'

const RESUME_PAUSE_MS = 1_000
const READ_ATTEMPTS_MAX = 5
const TASK_ID_BYTES = 16
const GRANT = z.object({ path: z.string().max(4_096) })
/** The variables with which restic's backends sign in. Others, such as RESTIC_PASSWORD_COMMAND, would run programs on the node. */
const CREDENTIAL = /^(?:(?:AWS|B2|AZURE|GOOGLE|OS|ST)_\w+|RESTIC_REST_(?:USERNAME|PASSWORD))$/

export interface BackupTasksNeeds {
  clock: Clock
  random: Random
  membership: Pick<Membership, 'get'>
  calls: Caller
  identity: NodeIdentity
  secretValue(name: string): string | undefined
}

type AgentCall = [method: string, params: object]

/** Sends backup tasks to nodes, each with the least access to the repository that it needs. */
export class BackupTasks {
  readonly #needs: BackupTasksNeeds
  /** The repositories that the last task on them did not find. */
  readonly #missing = new Set<string>()

  constructor(needs: BackupTasksNeeds) {
    this.#needs = needs
  }

  secret(name: string): string {
    return requireSecret(this.#needs, name)
  }

  /** The credentials are read for each task, so a changed secret applies immediately. */
  access(name: string, { to, credentials: secret }: BackupSettings, password: string): RepositoryAccess {
    if (secret === undefined) return { name, to, password, credentials: {} }

    const known = Object.entries(parseCredentials(this.secret(secret))).filter(([key]) => CREDENTIAL.test(key))
    if (known.length > 0) return { name, to, password, credentials: Object.fromEntries(known) }
    throw new Error(
      `Secret ${secret} has no credentials. Write lines such as AWS_ACCESS_KEY_ID=… and AWS_SECRET_ACCESS_KEY=…`,
    )
  }

  isMissing(name: string, { to }: BackupSettings): boolean {
    return this.#missing.has(placeOf({ name, to }))
  }

  /**
   * A task that only reads is repeated if it loses its connection, which a node that stalls for three seconds does.
   * @returns the node's result, with the repository's path if it is on a node
   */
  async run(nodeId: NodeId, task: BackupTask, operation: BackupWork): Promise<TaskResult & { path?: string }> {
    const own = 'repository' in task ? [task.repository] : []
    const repositories = 'replay' in task && task.replay ? [...own, task.replay.repository] : own
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#run(nodeId, task, operation, repositories)
      } catch (error) {
        const hasLostConnection = error instanceof Error && codeOf(error.cause) === 'P2P_TRANSPORT_CHANNEL_CLOSED'
        const mayRepeat = onlyReads(task) && attempt < READ_ATTEMPTS_MAX && !operation.delaysRecovery()
        if (!hasLostConnection || !mayRepeat) throw error
      }
      await delay(this.#needs.clock, attempt * RESUME_PAUSE_MS, operation.signal)
    }
  }

  /** @param repositories those that the node has not been granted yet */
  async #run(
    nodeId: NodeId,
    task: BackupTask,
    operation: BackupWork,
    [repository, ...others]: readonly RepositoryAccess[],
  ): ReturnType<BackupTasks['run']> {
    const destination = repository && destinationOf(repository.to)
    if (!repository || destination?.kind !== 'node') return this.#follow(nodeId, task, operation)
    requireOnline(this.#needs.membership, destination.nodeId)
    const ended = new AbortController()
    const signal = AbortSignal.any([operation.signal, ended.signal])
    const grant = { name: repository.name, node: nodeId, access: accessFor(task) }
    const call: AgentCall = ['grant_repository', grant]
    const granted = { ...operation, signal }
    const heartbeats = this.#stream(destination.nodeId, call, isResumable(task) ? call : undefined, granted)
    try {
      const { path } = GRANT.parse((await heartbeats.next()).value)
      const hold = async (): Promise<void> => {
        for await (const _ of heartbeats) signal.throwIfAborted()
      }
      hold().catch((error: unknown) => ended.abort(error))
      return { ...(await this.#run(nodeId, task, granted, others)), path }
    } finally {
      ended.abort()
    }
  }

  async #follow(nodeId: NodeId, task: BackupTask, operation: BackupWork): Promise<TaskResult> {
    const { status } = operation
    const isUpkeep = status.phase === 'pruning'
    requireOnline(this.#needs.membership, nodeId)
    const id = isResumable(task) ? toHex(this.#needs.random.bytes(TASK_ID_BYTES)) : undefined
    const resume: AgentCall | undefined = id === undefined ? undefined : ['resume_backup_task', { id }]
    for await (const item of this.#stream(nodeId, ['run_backup_task', { task, id }], resume, operation)) {
      const event = TASK_EVENT.parse(item)
      if ('repository' in task && 'result' in event) this.#missing.delete(placeOf(task.repository))
      if ('failure' in event) {
        if ('repository' in task && event.is_missing) this.#missing.add(placeOf(task.repository))
        if (event.is_stopping) operation.onNodeStop?.()
        if (event.log_damage) operation.onLogDamage?.(event.log_damage)
        throw new Error(`On ${nodeId}: ${event.failure}`)
      }
      if ('result' in event) return event.result
      if (!isUpkeep) Object.assign(status, event)
    }
    throw new Error(`Node ${nodeId} ended the task without a result`)
  }

  supports(nodeId: NodeId, feature: NodeFeature): boolean {
    return this.#needs.membership.get(nodeId)?.record.features?.includes(feature) === true
  }

  /** @param resume continues the stream if its connection is lost */
  async *#stream(
    nodeId: NodeId,
    first: AgentCall,
    resume: AgentCall | undefined,
    operation: BackupWork,
  ): AsyncGenerator {
    const { signal } = operation
    const { clock, calls, identity, membership } = this.#needs
    let heardMs: number | undefined
    for (let [method, params] = first; ; [method, params] = resume) {
      try {
        const context = contextOfNode(this.#needs, identity, 'orchestrator', TASK_IDLE_MS_MAX, signal)
        const items = (await calls.call(`deploy_agent/${method}`, params, context, nodeId)) as AsyncIterable<unknown>
        for await (const item of items) {
          heardMs = clock.nowMs()
          yield item
        }
        return
      } catch (error) {
        signal.throwIfAborted()
        const mayReturn =
          heardMs !== undefined && clock.nowMs() - heardMs < RESUME_MS_MAX && membership.get(nodeId)?.status !== 'left'
        if (!resume || !mayReturn || !isConnectionFailure(error) || operation.delaysRecovery()) {
          requireOnline(membership, nodeId)
          throw new Error(`The call to ${nodeId} failed: ${messageOf(error)}`, { cause: error })
        }
      }
      await delay(clock, RESUME_PAUSE_MS, signal)
    }
  }
}

/** The other tasks are short. */
function isResumable({ action }: BackupTask): boolean {
  return ['backup', 'verify', 'stage', 'dump_old', 'load_new'].includes(action)
}

function onlyReads(task: BackupTask): boolean {
  return task.action === 'list' || (task.action === 'scan_log' && !task.keep)
}

function accessFor(task: BackupTask): StoreAccess {
  if (task.action === 'prune' || task.action === 'forget' || (task.action === 'scan_log' && task.keep)) return 'full'
  const adds = task.action === 'backup' || task.action === 'store_log'
  return adds || (task.action === 'open' && task.if_missing === 'create') ? 'append' : 'read'
}

function placeOf({ to, name }: Pick<RepositoryAccess, 'to' | 'name'>): string {
  return `${to} ${name}`
}
