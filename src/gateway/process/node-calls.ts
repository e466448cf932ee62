import { type ErrorCode, RpcError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Clock } from '../../base/time.ts'
import type { GatewayCommand, GatewayCalls, GatewayProcessMessage } from '../contract/gateway-settings.ts'

const RESPONSE_MS_MAX = 10_000
const WAITING_MAX = 200

/** Calls the coordinator through the gateway's node. */
export class NodeCalls {
  readonly #clock: Clock
  readonly #send: (report: GatewayProcessMessage) => void
  readonly #waiting = new Map<number, (response: Extract<GatewayCommand, { type: 'answer' }>) => void>()
  #last = 0

  constructor(clock: Clock, send: (report: GatewayProcessMessage) => void) {
    this.#clock = clock
    this.#send = send
  }

  /** @throws {RpcError} the coordinator's error, or P2P_RPC_OVERLOADED */
  async call<Method extends keyof GatewayCalls>(
    coordinator: NodeId,
    method: Method,
    params: GatewayCalls[Method]['params'],
  ): Promise<GatewayCalls[Method]['answer']> {
    if (this.#waiting.size >= WAITING_MAX) {
      throw new RpcError('P2P_RPC_OVERLOADED', `Too many pending calls to the coordinator (limit ${WAITING_MAX})`)
    }
    const id = ++this.#last
    const { promise, resolve } = Promise.withResolvers<Extract<GatewayCommand, { type: 'answer' }>>()
    this.#waiting.set(id, resolve)
    const late = { code: 'P2P_RPC_DEADLINE_EXCEEDED', message: 'The coordinator did not respond in time' }
    const timer = this.#clock.after(RESPONSE_MS_MAX, () => resolve({ type: 'answer', id, error: late }))
    this.#send({ type: 'question', id, method, params, coordinator })
    const { answer, error } = await promise
    timer.cancel()
    this.#waiting.delete(id)
    if (error) throw new RpcError((error.code ?? 'P2P_RPC_INTERNAL') as ErrorCode, error.message)
    return answer as GatewayCalls[Method]['answer']
  }

  answer(response: Extract<GatewayCommand, { type: 'answer' }>): void {
    this.#waiting.get(response.id)?.(response)
  }
}
