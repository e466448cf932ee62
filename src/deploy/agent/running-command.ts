import type { Writable } from 'node:stream'
import { RpcError } from '../../base/errors.ts'
import { type Clock, waitAtMost } from '../../base/time.ts'
import type { CommandInput, CommandInputAck } from '../contract/service-command.ts'

/** Maximum time to wait for a command to read its input. The sender then retries. */
const WAIT_MS_MAX = 20_000

/** Routes input and signals to attached commands by ID. */
export class RunningCommands {
  readonly #clock: Clock
  readonly #commands = new Map<string, AttachedCommand>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  add(id: string, takesInput: boolean): AttachedCommand {
    const command = new AttachedCommand(this.#clock, takesInput)
    this.#commands.set(id, command)
    return command
  }

  remove(id: string): void {
    this.#commands.get(id)?.close()
    this.#commands.delete(id)
  }

  /** @throws {RpcError} P2P_SERVICE_NOT_FOUND if the command has exited; P2P_RPC_INVALID_PARAMS if an earlier chunk is missing */
  async give({ run, ...input }: CommandInput): Promise<CommandInputAck> {
    const command = this.#commands.get(run)
    if (!command) throw new RpcError('P2P_SERVICE_NOT_FOUND', 'The command has already exited')
    return command.give(input)
  }
}

/** A command that receives input and signals from a user. */
class AttachedCommand {
  readonly #clock: Clock
  readonly #stdin = Promise.withResolvers<Writable>()
  readonly #ended = Promise.withResolvers<void>()
  #signal: ((name: NodeJS.Signals) => void) | undefined
  #offset = 0
  #isClosed: boolean

  constructor(clock: Clock, takesInput: boolean) {
    this.#clock = clock
    this.#isClosed = !takesInput
  }

  readonly takeInput = (stdin: Writable): void => {
    // A program may close its input or exit before reading all of it.
    stdin.on('error', () => this.close())
    stdin.once('close', () => this.close())
    if (this.#isClosed) stdin.destroy()
    else this.#stdin.resolve(stdin)
  }

  readonly takeSignals = (send: (name: NodeJS.Signals) => void): void => {
    this.#signal = send
  }

  /** Writes each byte exactly once, even if chunks are resent. */
  async give({ offset, data, is_last: isLast, signal }: Omit<CommandInput, 'run'>): Promise<CommandInputAck> {
    if (signal) this.#signal?.(signal)
    const stdin = this.#isClosed ? undefined : await this.#withTimeout(this.#stdin.promise)
    if (stdin?.writableNeedDrain) await this.#withTimeout(new Promise<void>((resolve) => stdin.once('drain', resolve)))
    if (this.#isClosed) return { offset: this.#offset, is_closed: true }
    if (!stdin || stdin.writableNeedDrain) return { offset: this.#offset }
    const bytes = Buffer.from(data ?? '', 'base64')
    if (offset > this.#offset) {
      throw new RpcError('P2P_RPC_INVALID_PARAMS', `offset: expected input to continue at byte ${this.#offset}`)
    }
    const rest = bytes.subarray(this.#offset - offset)
    this.#offset += rest.length
    if (rest.length > 0) stdin.write(rest)
    if (isLast && !stdin.writableEnded) stdin.end()
    return { offset: this.#offset }
  }

  close(): void {
    this.#isClosed = true
    this.#ended.resolve()
    void this.#stdin.promise.then((stdin) => stdin.destroy())
  }

  /** Waits for a promise. Returns undefined after {@link WAIT_MS_MAX}, or if the command's input closes first. */
  #withTimeout<T>(promise: Promise<T>): Promise<T | undefined> {
    return waitAtMost(this.#clock, WAIT_MS_MAX, Promise.race([promise, this.#ended.promise.then(() => undefined)]))
  }
}
