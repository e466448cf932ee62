import { z } from 'zod'
import { codeOf, messageOf, RpcError } from '../../base/errors.ts'
import type { Clock } from '../../base/time.ts'
import {
  headerForChild,
  type RawJson,
  readResult,
  type Reply,
  type RpcConnection,
  type ServedCall,
} from '../../rpc/index.ts'
import type { ActiveSubjects } from '../calls/dispatch/active-subjects.ts'
import type { Attempt, AttemptEnd, AttemptHost, AttemptInterruption } from './attempt.ts'
import { ATTEMPT_END, HISTORY_ENTRY, PROGRESS } from './attempt-schemas.ts'
import { INTERRUPT_METHOD, LINK_TIMEOUT_MS, REPORT_METHOD, RUN_METHOD } from './task-methods.ts'

const REPORT = z.object({
  task: z.string(),
  entry: HISTORY_ENTRY.extend({ kind: z.enum(['step', 'sleep', 'wait']) }).optional(),
  progress: PROGRESS.optional(),
})

interface Follower {
  moved(): void
  ended(): void
}

export interface TaskRelayNeeds {
  clock: Clock
  link: RpcConnection
  subjects: ActiveSubjects
  /** Notified while the process has an attempt. */
  silence: { followTask(method: string): Follower }
}

/** Relays attempts between the node and the process of one service. One whose process exits is left for `InstanceTasks.exited` to end. */
export class TaskRelay implements AttemptHost {
  readonly #needs: TaskRelayNeeds
  readonly #running = new Map<string, { attempt: Attempt; follower: Follower }>()

  constructor(needs: TaskRelayNeeds) {
    this.#needs = needs
  }

  async run(attempt: Attempt): Promise<AttemptEnd> {
    const { clock, link, subjects, silence } = this.#needs
    const { method, start, call } = attempt
    const follower = silence.followTask(method)
    const giveBack = subjects.lend(call.subject)
    this.#running.set(start.task, { attempt, follower })

    try {
      const deadlineMs = clock.nowMs() + LINK_TIMEOUT_MS
      const context = headerForChild(call, call.ownSpanId)
      const end = await link.call({ method: RUN_METHOD, params: { method, start }, deadlineMs, context })
      return ATTEMPT_END.parse(readResult(method, end))
    } catch (error) {
      return await endAfter(error)
    } finally {
      this.#running.delete(start.task)
      follower.ended()
      giveBack?.()
    }
  }

  interrupt(task: string, interruption: AttemptInterruption): void {
    const { clock, link } = this.#needs
    const traceId = this.#running.get(task)?.attempt.call.traceId
    if (traceId === undefined) return

    const deadlineMs = clock.nowMs() + LINK_TIMEOUT_MS
    link
      .call({ method: INTERRUPT_METHOD, params: { task, interruption }, deadlineMs, context: { traceId } })
      .catch(() => {})
  }

  /** @returns undefined for any other method */
  serve(method: string, params: RawJson | undefined, reply: Reply): ServedCall | undefined {
    if (method !== REPORT_METHOD) return undefined

    const { task, entry, progress } = REPORT.parse(readResult(method, params))
    const running = this.#running.get(task)
    if (!running) throw new RpcError('P2P_RPC_INVALID_REQUEST', `This process is not running the task ${task}`)

    const { link } = running.attempt
    const reported = entry ? link.save(entry) : progress === undefined ? link.timedOut() : link.progress(progress)
    Promise.resolve(reported).then(
      () => {
        if (entry) running.follower.moved()
        reply.resolve(null)
      },
      (error: unknown) => reply.reject(error),
    )
    return { cancel: () => {} }
  }
}

function endAfter(error: unknown): Promise<AttemptEnd> | AttemptEnd {
  const code = codeOf(error)
  // The process may still be running the handler.
  if (code === 'P2P_TRANSPORT_CHANNEL_CLOSED') return new Promise(() => {})
  if (code === 'P2P_TRANSPORT_OVERLOADED' || code === 'P2P_RPC_OVERLOADED') return { type: 'returned' }

  const message = messageOf(error)
  const isPermanent = code === 'P2P_TRANSPORT_TOO_LARGE'
  return { type: 'failed', error: { name: 'RpcError', message, code }, callerMessage: message, isPermanent }
}
