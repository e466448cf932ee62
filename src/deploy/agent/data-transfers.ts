import { once } from 'node:events'
import { PassThrough } from 'node:stream'
import { finished } from 'node:stream/promises'
import { cutReason } from '../../base/text/cut-text.ts'
import { DeployError, messageOf, UnknownOutcome } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { type Clock, waitAtMost } from '../../base/time.ts'
import type { HostCommand, ServiceHost } from '../../runtime/index.ts'
import { type DataDirection, type ServiceCommand, TRANSFER_EXIT } from '../contract/service-command.ts'
import { replaceData, type ServiceData } from '../../data/index.ts'
import { joinChunks } from '../../bundles/index.ts'
import type { DatabaseDumps } from './agent-features.ts'
import type { DataUsers } from './data-users.ts'
import type { DumpOptions } from '../../databases/contract/database-schemas.ts'

/** A transfer is cancelled if the client neither sends nor reads anything for this long. */
const SILENCE_MS_MAX = 60_000
/** A dump stops no service, and the program at the other end of the client's pipe may be building an index. */
const DUMP_SILENCE_MS_MAX = 3_600_000
/** Maximum number of skipped files that an export lists by name. */
const NOTES_MAX = 20
const OUTPUT_BYTES = 256 * 1024

/** A transfer has no time limit, so its command gets the longest timeout that a timer supports. */
const TIMEOUT_SECONDS = 2_000_000

/** Returns the command that represents a transfer. */
export function transferCommand(direction: DataDirection): ServiceCommand {
  return {
    command: [direction],
    timeout_seconds: TIMEOUT_SECONDS,
    ...(direction === 'import' && { attach: { input: true } }),
  }
}

export interface DataTransfersNeeds {
  clock: Clock
  log: Logger
  data: ServiceData
  users: Pick<DataUsers, 'directoryFor' | 'volumesOutside' | 'whileStopped'>
  /** @throws {DeployError} if something other than the service's instances is using the data directory */
  requireIdle(service: string, directory: string): void
  /** @throws {DeployError} if the service is being moved */
  requireSettled(service: string): void
  databases: DatabaseDumps
}

export interface TransferOptions {
  volume?: string | undefined
  dump?: DumpOptions | undefined
}

interface Transfer {
  service: string
  directory: string
  signal: AbortSignal
  say: (line: string) => void
}

/**
 * Exports and imports service data. A transfer behaves like a command: the archive is its standard output or input, and messages are its
 * standard error. The service's stop is not stored, so the service runs again even if the client or the node fails.
 */
export class DataTransfers {
  readonly #needs: DataTransfersNeeds
  readonly #active = new Map<string, { cancel: AbortController; done: Promise<unknown> }>()

  constructor(needs: DataTransfersNeeds) {
    this.#needs = needs
  }

  /** @throws {DeployError} P2P_DEPLOY_BUSY. Later failures are reported through the output and the exit code. */
  async run(
    service: string,
    direction: DataDirection,
    command: HostCommand,
    { volume, dump }: TransferOptions = {},
  ): ReturnType<ServiceHost['runCommand']> {
    const cancel = new AbortController()
    command.takeSignals?.(() => cancel.abort(new Error(`The ${direction} was cancelled`)))
    const directory = dump ? service : await this.#needs.users.directoryFor(service, volume)
    if (this.#active.has(service)) {
      const message = `The data of ${service} is already being exported or imported. Try again when that has finished`
      throw new DeployError('P2P_DEPLOY_BUSY', message, { service })
    }
    if (dump) this.#needs.requireSettled(service)
    else this.#needs.requireIdle(service, directory)
    const stdin = new PassThrough()
    const stdout = new PassThrough({ highWaterMark: OUTPUT_BYTES })
    const stderr = new PassThrough()
    command.takeOutput(stdout, stderr)
    command.takeInput?.(stdin)
    const signal = AbortSignal.any([command.signal, cancel.signal])
    const transfer = { service, directory, signal, say: (line: string) => void stderr.write(`${line}\n`) }
    const outside = volume === undefined && !dump ? this.#needs.users.volumesOutside(service, directory) : []
    for (const name of outside)
      transfer.say(`The volume ${name} is not included. To ${direction} it, add --volume ${name}`)
    const work = dump
      ? this.#transferDump(transfer, direction, dump, direction === 'export' ? stdout : stdin)
      : direction === 'export'
        ? this.#export(transfer, stdout)
        : this.#import(transfer, stdin)
    const done = work.catch((error: unknown) => {
      const reason = messageOf(signal.aborted && !dump ? signal.reason : error)
      // A server's error may quote rows.
      this.#needs.log.warning(`Data ${direction} failed`, { service, ...(!dump && { reason }) })
      transfer.say(reason)
      if (!(error instanceof UnknownOutcome)) return TRANSFER_EXIT.failed
      transfer.say(
        `Once ${service} is healthy, it has either all of its previous data or all of the import. Check which`,
      )
      return TRANSFER_EXIT.unknown
    })
    this.#active.set(service, { cancel, done })
    const code = await done
    this.#active.delete(service)
    stdin.destroy()
    await this.#fromClient(Promise.all([finished(stdout.end()), finished(stderr.end())]), command.signal)
    return { code, signal: null }
  }

  /** Cancels all transfers. */
  async stop(): Promise<void> {
    for (const { cancel } of this.#active.values()) cancel.abort(new Error('The node is stopping'))
    await Promise.all([...this.#active.values()].map(({ done }) => done))
  }

  async #transferDump(
    { service, signal, say }: Transfer,
    direction: DataDirection,
    dump: DumpOptions,
    stream: PassThrough,
  ): Promise<number> {
    const { databases } = this.#needs
    if (direction === 'export')
      await databases.export(service, dump.database, (chunk) => this.#send(stream, chunk, signal), signal)
    else
      await databases.import(service, {
        input: this.#chunks(stream, signal, DUMP_SILENCE_MS_MAX),
        replaces: dump.replace === true,
        say,
        signal,
      })
    return TRANSFER_EXIT.done
  }

  async #send(
    output: PassThrough,
    chunk: Uint8Array,
    signal: AbortSignal,
    limitMs = DUMP_SILENCE_MS_MAX,
  ): Promise<void> {
    signal.throwIfAborted()
    if (!output.write(chunk)) await this.#fromClient(once(output, 'drain'), signal, limitMs)
  }

  async #export({ service, directory, signal, say }: Transfer, output: PassThrough): Promise<number> {
    const { data, users, log } = this.#needs
    if (!(await data.has(directory))) throw new Error(`${service} has no data to export: its data directory is empty`)
    let notes = 0
    const onNote = (note: string): void => {
      if (++notes <= NOTES_MAX) say(cutReason(note))
    }
    this.#needs.requireIdle(service, directory)
    const failure = await users.whileStopped(directory, async () => {
      log.info('Exporting data', { service })
      // Each chunk is sent as one message, and even a small file produces three.
      for await (const chunk of joinChunks(data.archive(directory, onNote), OUTPUT_BYTES / 4))
        await this.#send(output, chunk, signal, SILENCE_MS_MAX)
    })
    if (notes > NOTES_MAX) say(`Not copied: ${notes - NOTES_MAX} more entries`)
    if (failure === undefined) return TRANSFER_EXIT.done
    say(`The export is complete, but the service has not started again. ${failure}`)
    return TRANSFER_EXIT.notRunning
  }

  async #import({ service, directory, signal, say }: Transfer, input: PassThrough): Promise<number> {
    const { clock, data, users, log } = this.#needs
    const incoming = await data.beginImport(directory)
    const { previous, failure } = await replaceData(incoming, {
      unpack: () => incoming.unpack(this.#chunks(input, signal), clock.wallMs()),
      needsStop: incoming.needsStop,
      whileStopped: async (work, undo) => {
        this.#needs.requireIdle(service, directory)
        return users.whileStopped(directory, work, undo)
      },
      signal,
    }).finally(() => incoming.discard())

    log.info('Data imported', { service })
    if (previous !== undefined)
      say(`The previous data is kept on the node in ${previous}. To restore or delete it, see: p2p data ${directory}`)
    if (failure === undefined) return TRANSFER_EXIT.done
    say(`The data was imported, but the service is still not running. ${failure}`)
    return TRANSFER_EXIT.notRunning
  }

  async *#chunks(input: PassThrough, signal: AbortSignal, limitMs?: number): AsyncGenerator<Uint8Array> {
    const chunks = input[Symbol.asyncIterator]()
    for (;;) {
      const next = await this.#fromClient(chunks.next(), signal, limitMs)
      if (next.done) return
      yield next.value as Uint8Array
    }
  }

  /** Waits for the client, unless it has disconnected or stays silent. */
  async #fromClient<T>(step: Promise<T>, signal: AbortSignal, limitMs = SILENCE_MS_MAX): Promise<T> {
    const hasSettled = step.then(() => true)
    if (await waitAtMost(this.#needs.clock, limitMs, hasSettled, signal)) return step
    throw new Error(`The client transferred no data for ${limitMs / 1_000} s`)
  }
}
