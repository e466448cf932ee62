import type { Clock } from '../../base/time.ts'
import {
  callFromParent,
  type RawJson,
  readResult,
  type ReceivedHeader,
  type Reply,
  type RpcConnection,
  type ServedCall,
} from '../../rpc/index.ts'
import type { Attempt, AttemptHost, AttemptLink, AttemptInterruption } from './attempt.ts'
import { INTERRUPT_METHOD, LINK_TIMEOUT_MS, REPORT_METHOD, RUN_METHOD } from './task-methods.ts'

const SERVED: ServedCall = { cancel: () => {} }

export interface ChildTasksNeeds {
  clock: Clock
  link: RpcConnection
  /** Undefined until the service has started. */
  host(): AttemptHost | undefined
}

/** Runs the attempts that a node sends to a service's process. */
export class ChildTasks {
  readonly #needs: ChildTasksNeeds

  constructor(needs: ChildTasksNeeds) {
    this.#needs = needs
  }

  /** @returns undefined for any other method */
  serve(method: string, params: RawJson | undefined, context: ReceivedHeader, reply: Reply): ServedCall | undefined {
    if (method !== RUN_METHOD && method !== INTERRUPT_METHOD) return undefined

    const host = this.#needs.host()
    if (method === INTERRUPT_METHOD) {
      const { task, interruption } = readResult(method, params) as { task: string; interruption: AttemptInterruption }
      host?.interrupt(task, interruption)
      reply.resolve(null)
    } else if (host) {
      const sent = readResult(method, params) as Pick<Attempt, 'method' | 'start'>
      const link = this.#linkOf(sent.start.task, context.traceId)
      void host.run({ ...sent, call: callFromParent(context), link }).then((end) => reply.resolve(end))
    } else reply.resolve({ type: 'returned' })
    return SERVED
  }

  #linkOf(task: string, traceId: string): AttemptLink {
    const { clock, link } = this.#needs
    const report = async (params: object): Promise<void> => {
      const deadlineMs = clock.nowMs() + LINK_TIMEOUT_MS
      await link.call({ method: REPORT_METHOD, params, deadlineMs, context: { traceId } })
    }

    return {
      save: (entry) => report({ task, entry }),
      progress: (progress) => report({ task, progress }),
      timedOut: () => void report({ task }).catch(() => {}),
    }
  }
}
