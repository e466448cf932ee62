import { z } from 'zod'
import { RpcError } from '../base/errors.ts'
import { DAY_MS } from '../base/time.ts'
import { DELAY_MS_MAX, method, type MethodCall, STEP_NAME_CHARACTERS_MAX } from '../service/index.ts'
import type { NodeTasks } from './node-tasks.ts'
import { TASK_ID, USER_TEXT } from './task-schemas.ts'

export const QUEUED_CALL = z.strictObject({
  method: z.string(),
  params: z.record(z.string(), z.unknown()).default({}),
  delay_ms: z.number().min(0).max(DELAY_MS_MAX).default(0),
  id: USER_TEXT.optional(),
  key: USER_TEXT.optional(),
})

/** Defines the methods of the built-in `system` service behind `later` and `service.tasks`. */
export function serviceMethods(tasks: NodeTasks) {
  return {
    keep_call: method({
      description:
        'Queues a call and retries it until it succeeds. Services use this through proxy.SERVICE.later.METHOD',
      params: QUEUED_CALL,
      result: z.object({ task: z.string() }),
      async handler({ method: name, params, delay_ms: delayMs, id, key }, call) {
        const { subject, traceId, parentSpanId } = call
        const request = { method: name, service: askingService(call), name: id, key, subject, traceId, parentSpanId }
        return { task: await tasks.queue(request, JSON.stringify(params), delayMs) }
      },
    }),
    join_transaction: method({
      description:
        'Returns the statement that adds a task or an event to a transaction. Services use this through the option "transaction"',
      params: z.strictObject({
        connection: z.object({ transaction: z.string().max(32), database: z.string().max(256) }),
        task: QUEUED_CALL.optional(),
        event: z.strictObject({ topic: z.string(), data: z.string() }).optional(),
      }),
      handler({ connection, task, event }, call) {
        const { subject, traceId, parentSpanId } = call
        const origin = { service: askingService(call), subject, traceId, parentSpanId }
        if (event) return tasks.transactions.joinEvent(connection, origin, event.topic, event.data)
        if (!task) throw new RpcError('P2P_RPC_INVALID_PARAMS', 'Pass a task or an event')

        const request = { ...origin, method: task.method, name: task.id, key: task.key }
        return tasks.transactions.joinTask(connection, request, JSON.stringify(task.params), task.delay_ms)
      },
    }),
    use_task: method({
      description: 'Reads, awaits, signals or cancels a task. Services use this through service.tasks',
      timeoutMs: DAY_MS,
      params: z.discriminatedUnion('action', [
        z.strictObject({ action: z.enum(['get', 'result', 'cancel']), task: TASK_ID }),
        z.strictObject({
          action: z.literal('signal'),
          task: TASK_ID,
          name: z.string().min(1).max(STEP_NAME_CHARACTERS_MAX),
          data: z.unknown().optional(),
        }),
      ]),
      handler(params, call) {
        const asker = { service: askingService(call), subject: call.subject, signal: () => call.signal }
        if (params.action !== 'signal') return tasks.finder[params.action](asker, params.task)
        return tasks.finder.signal(asker, params.task, params.name, params.data)
      },
    }),
  }
}

function askingService({ caller }: MethodCall): string {
  if (caller.kind === 'node' && caller.service !== undefined) return caller.service
  throw new RpcError('P2P_RPC_ACCESS_DENIED', 'Only services can queue and use tasks')
}
