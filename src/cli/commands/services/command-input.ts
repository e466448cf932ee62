import type { ApiQuery } from '../../../api/types.ts'
import { codeOf, P2PError } from '../../../base/errors.ts'
import type { CliContext, Input } from '../../../client/context.ts'
import type { Session } from '../../../client/session/connect.ts'

const INPUT_ROUTE = 'PUT /services/{name}/exec/{run}'
const PART_BYTES_MAX = 512 * 1024
/** Maximum number of input bytes waiting to be sent. Above this limit, reading pauses to apply backpressure. */
const WAITING_BYTES_MAX = 2 * PART_BYTES_MAX
/**
 * Timeout for a request that sends input. The node waits for the command to read the input before it responds, so this timeout must be longer
 * than the node's.
 */
const RESPONSE_MS_MAX = 60_000
const FAILURES_MAX = 5
const RETRY_MS = 1_000

/** A command running on a node. */
export interface RemoteCommand {
  service: string
  run: string
  node: string
}

/** Sends a signal to the command. */
export async function sendSignal(
  session: Session,
  command: RemoteCommand,
  name: ApiQuery<typeof INPUT_ROUTE>['signal'],
): Promise<void> {
  const { service, run, node } = command
  await session
    .call(INPUT_ROUTE, {
      params: { name: service, run },
      query: { node, offset: '0', signal: name },
      bytes: new Uint8Array(),
    })
    .catch((error: unknown) => {
      if (!hasExited(error)) throw error
    })
}

/** Forwards `input` until it ends or the command closes its stdin. Retries a chunk after a transient failure. */
export async function sendInput(
  { input, pause }: Pick<CliContext, 'input' | 'pause'>,
  session: Session,
  command: RemoteCommand,
  signal: AbortSignal,
): Promise<void> {
  const waiting = new InputBuffer(input)
  let offset = 0
  let failures = 0
  try {
    for (;;) {
      const { part, isLast } = await waiting.next(signal)
      try {
        const taken = await session.call(INPUT_ROUTE, {
          params: { name: command.service, run: command.run },
          query: { node: command.node, offset: String(offset), is_last: isLast ? 'true' : 'false' },
          bytes: part,
          signal,
          timeoutMs: RESPONSE_MS_MAX,
        })
        failures = 0
        waiting.drop(taken.offset - offset)
        offset = taken.offset
        if (taken.is_closed || (isLast && waiting.isEmpty)) return
      } catch (error) {
        if (hasExited(error)) return
        const isRetryable = error instanceof P2PError && error.facts.retryable && !signal.aborted
        if (!isRetryable || ++failures >= FAILURES_MAX) throw error
        await pause(RETRY_MS, signal)
      }
    }
  } finally {
    waiting.stop()
  }
}

/** Whether the command has exited. Its exit code is then still on its way, on another connection. */
function hasExited(error: unknown): boolean {
  return codeOf(error) === 'P2P_SERVICE_NOT_FOUND'
}

/** Buffers input until the command has accepted it. */
class InputBuffer {
  readonly #input: Input
  #bytes = Buffer.alloc(0)
  #hasEnded = false
  #update = Promise.withResolvers<void>()

  constructor(input: Input) {
    this.#input = input
    input.on('data', this.#onData)
    input.once('end', this.#onEnd)
    input.once('error', this.#onEnd)
    input.resume()
  }

  get isEmpty(): boolean {
    return this.#bytes.length === 0
  }

  /** Waits for buffered input and returns the next chunk. The last chunk may be empty. */
  async next(signal: AbortSignal): Promise<{ part: Uint8Array; isLast: boolean }> {
    const onAbort = (): void => this.#update.resolve()
    signal.addEventListener('abort', onAbort, { once: true })
    while (this.isEmpty && !this.#hasEnded && !signal.aborted) {
      this.#update = Promise.withResolvers()
      await this.#update.promise
    }
    signal.removeEventListener('abort', onAbort)
    const part = this.#bytes.subarray(0, PART_BYTES_MAX)
    return { part, isLast: this.#hasEnded && part.length === this.#bytes.length }
  }

  drop(length: number): void {
    this.#bytes = this.#bytes.subarray(length)
    if (this.#bytes.length < WAITING_BYTES_MAX && !this.#hasEnded) this.#input.resume()
  }

  stop(): void {
    this.#input.off('data', this.#onData)
    this.#input.off('end', this.#onEnd)
    this.#input.off('error', this.#onEnd)
    this.#input.pause()
  }

  readonly #onData = (chunk: Buffer | string): void => {
    this.#bytes = Buffer.concat([this.#bytes, typeof chunk === 'string' ? Buffer.from(chunk) : chunk])
    if (this.#bytes.length >= WAITING_BYTES_MAX) this.#input.pause()
    this.#update.resolve()
  }

  readonly #onEnd = (): void => {
    this.#hasEnded = true
    this.#update.resolve()
  }
}
