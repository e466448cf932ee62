import type { NodeId, NodeIdentity, Principal } from '../../base/cluster/identity.ts'
import { codeOf, type ErrorCode, messageOf, P2PError, RpcError } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'
import { isReservedName } from '../../base/services/service-name.ts'
import type { Clock } from '../../base/time.ts'
import {
  type Attempt,
  type AttemptEnd,
  type InstanceTasks,
  openSpan,
  serviceOf,
  type ServiceScopes,
  type SpanListener,
  type TaskTargets,
  withStack,
} from '../../service/index.ts'
import type { TaskStart } from '../run-messages.ts'

/** How long a method gets no attempts after it has had no room for one. */
const BUSY_PAUSE_MS = 100

export interface AttemptCallNeeds {
  clock: Clock
  random: Random
  identity: NodeIdentity
  targets: TaskTargets
  scopes: Pick<ServiceScopes, 'ofCaller'>
  /** Receives a span for each attempt. */
  spans?: SpanListener | undefined
}

export interface AttemptCall {
  start: TaskStart
  /** The node of its queue. */
  sender: NodeId
  method: NonNullable<ReturnType<TaskTargets['find']>>
  instance: InstanceTasks
  link: Attempt['link']
  /** Whether it was aborted before it could begin. */
  isAborted(): boolean
  /** @param pauseMs set if the method cannot take attempts for a while */
  onEnd(end: AttemptEnd, pauseMs?: number): void
}

/** Runs an attempt as a call of its method, so that the node's access rules, limits, metrics and traces apply to it. */
export function callAttempt(needs: AttemptCallNeeds, call: AttemptCall): void {
  const { start, method, instance, link } = call
  const { task, attempt, params, history, waits, nowMs, isForeign, request } = start
  const { service, publisher, subject, traceId, parentSpanId } = request
  const span = openSpan(needs, {
    kind: publisher === undefined ? 'task' : 'event-task',
    service: serviceOf(method.name),
    method: method.name,
    caller: { kind: 'publisher', service: publisher ?? service },
    traceId,
    parentSpanId,
  })

  let ended: AttemptEnd | undefined
  const finish = (error?: unknown): void => {
    const end = ended ?? refusedEnd(error)
    if (end.type !== 'returned') span?.end(error)

    const retryAfterMs = error instanceof P2PError ? Number(error.details['retryAfterMs']) : 0
    call.onEnd(
      end,
      end.type === 'returned' && instance.isOpen && !call.isAborted() ? retryAfterMs || BUSY_PAUSE_MS : undefined,
    )
  }

  const denial = denialOf(needs, call)
  if (denial) return finish(denial)

  // A task begins a new chain of calls, so one that queues its successor can go on for ever.
  const origin = {
    caller: callerOf(needs, call),
    subject,
    traceId,
    parentSpanId: span?.spanId ?? parentSpanId,
    hops: 0,
    deadlineMs: Infinity,
  }
  needs.targets.startAttempt(
    { name: start.method, method, origin },
    (invocation, reply) => {
      const running = call.isAborted()
        ? Promise.resolve<AttemptEnd>({ type: 'returned' })
        : instance.run({
            method: method.name,
            start: { task, attempt, params, history, waits, nowMs, isForeign },
            call: { ...origin, ownSpanId: invocation.ownSpanId },
            link,
          })

      void running.then((end) => {
        const error = errorOf(end)
        ended = end
        if (error) reply.reject(error)
        else reply.resolve(undefined)
      })
    },
    { resolve: () => finish(), reject: finish },
  )
}

/** The caller counts as being on this node if it was when it queued the task, or is now. */
function callerOf({ identity, targets }: AttemptCallNeeds, { start: { request }, sender }: AttemptCall): Principal {
  const { service, nodeId = sender } = request
  const isHere = nodeId === identity.nodeId || targets.has(service)
  return { kind: 'node', nodeId: isHere ? identity.nodeId : nodeId, role: identity.role, service }
}

function denialOf(
  { identity, targets, scopes }: AttemptCallNeeds,
  { start, sender, method }: AttemptCall,
): RpcError | undefined {
  const { service, projectId, isToSibling } = start.request
  const deny = (reason: string): RpcError =>
    new RpcError('P2P_RPC_ACCESS_DENIED', `The task may not call ${method.name}: ${reason}`)

  // A built-in service has more rights on a coordinator than on the sender.
  if (isReservedName(service) && sender !== identity.nodeId) return deny(`no other node runs the tasks of ${service}`)

  // A node that does not know the task's project would take its service for one outside projects.
  const isUnknown = projectId !== undefined && !isToSibling && !scopes.ofCaller(service)
  return isUnknown && !targets.isPublic(method.name) ? deny('it is not public') : undefined
}

/** Returns the end of an attempt that the node has not let begin. */
function refusedEnd(error: unknown): AttemptEnd {
  const code = codeOf(error)
  if (code === 'P2P_RPC_RATE_LIMITED' || code === 'P2P_RPC_OVERLOADED' || code === 'P2P_RPC_CANCELLED')
    return { type: 'returned' }

  const message = messageOf(error)
  return {
    type: 'failed',
    error: { name: 'RpcError', message, code },
    callerMessage: message,
    isPermanent: code === 'P2P_RPC_ACCESS_DENIED',
  }
}

/** Returns the error that the call's span and metrics get. */
function errorOf(end: AttemptEnd): RpcError | undefined {
  if (end.type === 'crashed') return new RpcError('P2P_TRANSPORT_CHANNEL_CLOSED', `The process crashed: ${end.reason}`)
  if (end.type !== 'failed') return undefined

  const { code: reason, name, stack } = end.error
  const isOwn = reason === 'P2P_RPC_DEADLINE_EXCEEDED' || reason === 'P2P_RPC_INVALID_PARAMS'
  const code: ErrorCode = isOwn ? reason : 'P2P_RPC_SERVICE_FAILED'
  return withStack(new RpcError(code, end.callerMessage, { reason }), name === 'ServiceError' ? stack : undefined)
}
