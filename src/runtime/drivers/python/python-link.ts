import { RpcError } from '../../../base/errors.ts'
import { recordOf } from '../../../base/json/parse-json.ts'
import { type CallCause, callContext } from '../../../service/calls/call-context.ts'
import type { ChildChannel } from '../../../service/child/child-channel.ts'
import { describeForPython } from './python-error.ts'

/** A message of the protocol in docs/reference/python.md. What a service sends is untrusted. */
export type LinkMessage = Record<string, unknown>

/** Maximum number of a service's own requests and streams that are open at once. */
const SERVED_MAX = 16_384

export interface PythonLinkNeeds {
  channel: Pick<ChildChannel, 'sendControl' | 'closed'>
  /**
   * Handles a request or a notification of the service, in the context of the call that it is part of.
   * @returns the fields of the response, or a stream
   */
  serve(message: LinkMessage, signal: () => AbortSignal): Promise<LinkMessage | AsyncIterator<unknown>> | undefined
  /** Converts the error object of a response. */
  errorOf(described: unknown): Error
  /** Called for each response, which shows that the service's event loop is running. */
  onResponse(): void
}

interface SentRequest extends PromiseWithResolvers<LinkMessage> {
  readonly cause: CallCause | undefined
}

/** Exchanges requests and streams with a Python process. Each request gets exactly one response, even if it is cancelled. */
export class PythonLink {
  readonly #needs: PythonLinkNeeds
  readonly #sent = new Map<number, SentRequest>()
  /** The calls whose streams the service is still producing. */
  readonly #streamCauses = new Map<number, CallCause | undefined>()
  /** Functions that cancel the service's own requests. */
  readonly #served = new Map<unknown, () => void>()
  readonly #servedStreams = new Map<unknown, AsyncIterator<unknown>>()
  #lastId = 0

  constructor(needs: PythonLinkNeeds) {
    this.#needs = needs
    needs.channel.closed.addEventListener('abort', () => this.#closed(), { once: true })
  }

  /**
   * Sends a request.
   * @param cause the call or event that it is for. Its cancellation is passed on, and the service's own calls continue it
   * @returns the response's value, or its stream
   */
  async request(message: LinkMessage, cause?: CallCause): Promise<unknown> {
    const id = ++this.#lastId
    const { value, isStream } = await this.#exchange(id, message, cause)
    return isStream === true ? this.#streamOf(id, cause) : value
  }

  receive(received: unknown): void {
    const message = recordOf(received)
    const { type, id, parent } = message
    if (type === 'result' || type === 'error') return this.#settle(message)
    if (type === 'cancel') return this.#cancel(id)

    const cause = this.#sent.get(parent as number)?.cause ?? this.#streamCauses.get(parent as number)
    callContext.run(cause, () => void this.#serve(message))
  }

  async #exchange(id: number, message: LinkMessage, cause: CallCause | undefined): Promise<LinkMessage> {
    this.#needs.channel.sendControl({ id, ...message })
    const { promise, resolve, reject } = Promise.withResolvers<LinkMessage>()
    this.#sent.set(id, { promise, resolve, reject, cause })

    const cancel = (): void => this.notify({ type: 'cancel', id })
    cause?.cancellation?.listen(cancel)
    try {
      return await promise
    } finally {
      cause?.cancellation?.unsubscribe(cancel)
    }
  }

  #streamOf(stream: number, cause: CallCause | undefined): AsyncIterableIterator<unknown> {
    this.#streamCauses.set(stream, cause)
    const close = (): IteratorReturnResult<undefined> => {
      if (this.#streamCauses.delete(stream)) this.notify({ type: 'cancel', id: stream })
      return { done: true, value: undefined }
    }
    cause?.cancellation?.listen(close)

    const next = async (): Promise<IteratorResult<unknown>> => {
      try {
        const { value, isDone, isBytes } = await this.#exchange(++this.#lastId, { type: 'next', stream }, cause)
        if (isDone === true) return close()
        return { done: false, value: isBytes === true ? Buffer.from(String(value), 'base64') : value }
      } catch (error) {
        close()
        throw error
      }
    }
    const items = { next, return: async () => close(), [Symbol.asyncIterator]: () => items }
    return items
  }

  #settle(response: LinkMessage): void {
    const request = this.#sent.get(response['id'] as number)
    if (!request) return

    this.#sent.delete(response['id'] as number)
    this.#needs.onResponse()
    if (response['type'] === 'result') request.resolve(response)
    else request.reject(this.#needs.errorOf(response['error']))
  }

  /** Never rejects. */
  async #serve(message: LinkMessage): Promise<void> {
    const { id } = message
    let controller: AbortController | undefined
    try {
      if (id !== undefined) this.#admit(id, () => controller?.abort())

      const signal = (): AbortSignal => (controller ??= new AbortController()).signal
      const outcome = await (message['type'] === 'next' ? this.#next(message) : this.#needs.serve(message, signal))
      if (id === undefined) return

      const isStream = outcome !== undefined && 'next' in outcome
      if (isStream) this.#servedStreams.set(id, outcome as AsyncIterator<unknown>)
      if (isStream && controller?.signal.aborted) this.#cancel(id)
      this.#needs.channel.sendControl({ type: 'result', id, ...(isStream ? { isStream } : outcome) })
    } catch (error) {
      if (id !== undefined) this.notify({ type: 'error', id, error: describeForPython(error) })
    } finally {
      this.#served.delete(id)
    }
  }

  #admit(id: unknown, cancel: () => void): void {
    if (this.#served.has(id) || this.#served.size + this.#servedStreams.size >= SERVED_MAX) {
      throw new RpcError(
        'P2P_RPC_OVERLOADED',
        `The service already has ${SERVED_MAX} open calls. Wait for some of them`,
      )
    }
    this.#served.set(id, cancel)
  }

  async #next({ stream }: LinkMessage): Promise<LinkMessage> {
    const { done = false, value } = (await this.#servedStreams.get(stream)?.next()) ?? { done: true }
    if (done) return { isDone: true }
    return value instanceof Uint8Array ? { value: Buffer.from(value).toString('base64'), isBytes: true } : { value }
  }

  #cancel(id: unknown): void {
    this.#served.get(id)?.()
    // The service has stopped reading, so nobody is left to hear of a failure.
    this.#servedStreams
      .get(id)
      ?.return?.()
      .catch(() => {})
    this.#servedStreams.delete(id)
  }

  /** Sends a message that has no response. */
  notify(message: LinkMessage): void {
    try {
      this.#needs.channel.sendControl(message)
    } catch {
      // The process has exited or stopped reading, which its supervisor notices.
    }
  }

  #closed(): void {
    for (const { reject } of this.#sent.values()) reject(this.#needs.channel.closed.reason)
    this.#sent.clear()
    for (const id of [...this.#served.keys(), ...this.#servedStreams.keys()]) this.#cancel(id)
  }
}
