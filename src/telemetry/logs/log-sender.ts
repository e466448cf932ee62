import { backoffMs } from '../../base/async/backoff.ts'
import { toHex } from '../../base/binary/bytes.ts'
import { codeOf, messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { liveCoordinators } from '../../base/cluster/leader.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Membership } from '../../base/cluster/member.ts'
import type { Random } from '../../base/random.ts'
import { type Clock, delay } from '../../base/time.ts'
import { RawJson } from '../../rpc/index.ts'
import { type Caller } from '../../service/index.ts'
import { BATCH_CHARACTERS_MAX, BATCH_LINES_MAX } from './limits.ts'
import type { LogSpool, SpoolBatch } from './log-spool.ts'

export interface LogSenderNeeds {
  clock: Clock
  random: Random
  log: Logger
  spool: Pick<LogSpool, 'read' | 'acknowledge' | 'onLine' | 'stats'>
  calls: Caller
  membership: Membership
}

interface LogSenderOptions {
  nodeId: NodeId
  /** One of several coordinators, which is also the name of its cursor in the spool. Undefined for a single coordinator. */
  coordinator: NodeId | undefined
}

/**
 * How long to wait for more lines before sending a batch. The delay greatly reduces the number of calls, yet is too short for a user to
 * notice.
 */
const LINGER_MS = 3
/**
 * Minimum interval between batches, unless a full batch is ready. Each batch has a fixed cost on the coordinator (transport, disk writes and
 * dashboard updates), which is about the same as the cost of storing 50 lines.
 */
const SPACING_MS = 8
/**
 * Timeout for sending a batch. The timeout is generous because a coordinator responds only after it has written the lines, and its disk may be
 * busy.
 */
const RESPONSE_MS_MAX = 15_000
const RETRY = { minMs: 250, maxMs: 5_000 }
/** Grace period for sending the remaining lines at shutdown. */
const SHUTDOWN_MS_MAX = 1_000
/** An outage shorter than this, such as a coordinator restart, is not logged. */
const QUIET_MS = 10_000
const TRACE_ID_BYTES = 16
const METHOD = 'log_collector/add_logs'

/**
 * Sends the log lines in the spool to a coordinator, in order and one batch at a time. A batch that is not acknowledged is sent again. The
 * coordinator detects duplicate lines by their epoch (the ID of the node process) and sequence number.
 *
 * A single coordinator stores its own log. A worker keeps using the same single coordinator for as long as that coordinator is alive, and
 * then fails over to the live coordinator with the lowest node ID. A sender starts when it is created.
 */
export class LogSender {
  readonly #needs: LogSenderNeeds
  readonly #options: LogSenderOptions
  readonly #log: Logger
  readonly #stop = new AbortController()
  readonly #running: Promise<void>
  #wake: () => void = () => {}
  #isWoken = false
  /** The coordinator that received the last batch. */
  #coordinator: NodeId | undefined
  #failingSinceMs: number | undefined
  #isFailureLogged = false
  #failures = 0
  #linesMax = BATCH_LINES_MAX
  /** Sequence number of the rejected line that is being replaced with a placeholder. */
  #replaced: number | undefined
  #isStopping = false

  constructor(needs: LogSenderNeeds, options: LogSenderOptions) {
    this.#needs = needs
    this.#options = options
    this.#log = needs.log.child('Logs')
    this.#running = this.#run(this.#stop.signal)
  }

  /** Stops at once. */
  cancel(): Promise<void> {
    this.#stop.abort()
    this.#wake()
    return this.#running
  }

  /** Sends the queued lines within a short grace period. */
  async stop(): Promise<void> {
    this.#isStopping = true
    this.#wakeUp()
    const limit = this.#needs.clock.after(SHUTDOWN_MS_MAX, () => void this.cancel())
    await this.#running
    limit.cancel()
  }

  async #run(signal: AbortSignal): Promise<void> {
    const { spool, membership, clock } = this.#needs
    const { coordinator } = this.#options
    const unsubscribe = [
      spool.onLine(() => this.#wakeUp()),
      membership.onChange(({ member }) => {
        if (member.record.role === 'coordinator') this.#wakeUp()
      }),
    ]
    while (!signal.aborted) {
      this.#isWoken = false
      const batch = await spool.read({ linesMax: this.#linesMax, charactersMax: BATCH_CHARACTERS_MAX }, coordinator)
      if (signal.aborted || (!batch && this.#isStopping)) break
      if (!batch) {
        await this.#untilWoken()
        await delay(clock, LINGER_MS, signal).catch(() => {})
        continue
      }
      const target = this.#target()
      if (target === undefined) {
        this.#onFailure(coordinator === undefined ? 'no coordinator is alive' : 'it is down', coordinator)
        await this.#backOff(signal)
        continue
      }
      const nextMs = clock.nowMs() + SPACING_MS
      await this.#ship(batch, target, signal)
      const isBehind = spool.stats(coordinator).waiting >= this.#linesMax
      const waitMs = isBehind ? 0 : nextMs - clock.nowMs()
      if (waitMs > 0) await delay(clock, waitMs, signal).catch(() => {})
    }
    for (const release of unsubscribe) release()
  }

  #wakeUp(): void {
    this.#isWoken = true
    this.#wake()
  }

  async #untilWoken(): Promise<void> {
    if (this.#isWoken || this.#stop.signal.aborted) return
    await new Promise<void>((resolve) => {
      this.#wake = resolve
    })
    this.#wake = () => {}
  }

  /** Waits for the backoff to elapse or a coordinator to become alive. New lines do not trigger a retry. */
  async #backOff(signal: AbortSignal): Promise<void> {
    if (this.#isStopping) this.#stop.abort()
    const { clock, random, membership } = this.#needs
    const finished = new AbortController()
    const unsubscribe = membership.onChange(({ member }) => {
      if (member.record.role === 'coordinator' && member.status === 'alive') finished.abort()
    })
    await delay(
      clock,
      backoffMs(RETRY, ++this.#failures, random.float()),
      AbortSignal.any([signal, finished.signal]),
    ).catch(() => {})
    unsubscribe()
  }

  #target(): NodeId | undefined {
    const { nodeId, coordinator } = this.#options
    const alive = liveCoordinators(this.#needs.membership)
    if (coordinator !== undefined)
      return alive.some(({ record }) => record.nodeId === coordinator) ? coordinator : undefined
    if (this.#needs.membership.self().record.role === 'coordinator') return nodeId
    const known = alive.find(({ record }) => record.nodeId === this.#coordinator)
    return (known ?? alive.find(({ status }) => status === 'alive') ?? alive[0])?.record.nodeId
  }

  async #ship(batch: SpoolBatch, target: NodeId, signal: AbortSignal): Promise<void> {
    const { clock, random, calls, spool } = this.#needs
    const { nodeId, coordinator } = this.#options
    const { role } = this.#needs.membership.self().record
    try {
      const isReplaced = this.#replaced === batch.first
      const lines = isReplaced ? [placeholderLine(clock.wallMs())] : batch.lines
      const head = {
        node_id: nodeId,
        epoch: batch.epoch,
        first: batch.first,
        lost: batch.lost,
        sent_at: clock.wallMs(),
      }
      const params = new RawJson(`${JSON.stringify(head).slice(0, -1)},"logs":[${lines.join()}]}`)
      const context = {
        caller: { kind: 'node', nodeId, role } as const,
        traceId: toHex(random.bytes(TRACE_ID_BYTES)),
        deadlineMs: clock.nowMs() + RESPONSE_MS_MAX,
        waitsForTransfer: true,
        signal,
      }
      await calls.call(METHOD, params, context, target)
      this.#coordinator = target
      spool.acknowledge(batch.first + lines.length - 1, coordinator)
      this.#onSuccess(target)
    } catch (error) {
      if (signal.aborted) return
      if (isBatchRejection(error)) await this.#onRefusal(batch, error, signal)
      else {
        this.#onFailure(messageOf(error), target)
        await this.#backOff(signal)
      }
    }
  }

  #onSuccess(target: NodeId): void {
    this.#failures = 0
    this.#linesMax = BATCH_LINES_MAX
    if (this.#isFailureLogged) this.#log.info('Log shipping resumed', { coordinator: target })
    this.#isFailureLogged = false
    this.#failingSinceMs = undefined
  }

  /** Logs a warning only once per outage, because the warning itself must also be sent to the coordinator. */
  #onFailure(why: string, coordinator?: NodeId): void {
    const nowMs = this.#needs.clock.nowMs()
    this.#failingSinceMs ??= nowMs
    if (this.#isFailureLogged || nowMs - this.#failingSinceMs < QUIET_MS) return
    this.#isFailureLogged = true
    this.#log.warning('Failed to ship logs to a coordinator; lines remain in the spool', { coordinator, why })
  }

  /**
   * Prevents a line that the coordinator always rejects from blocking the lines after it. Finds that line by sending lines one at a time, then
   * replaces it with a placeholder. If the placeholder is also rejected, the line was not the problem, so the sender waits before it retries.
   */
  async #onRefusal(batch: SpoolBatch, error: unknown, signal: AbortSignal): Promise<void> {
    if (batch.lines.length > 1) this.#linesMax = 1
    else if (this.#replaced !== batch.first) this.#replaced = batch.first
    else {
      this.#replaced = undefined
      this.#onFailure(messageOf(error))
      await this.#backOff(signal)
    }
  }
}

function placeholderLine(timestamp: number): string {
  const message = 'Log line dropped: the coordinator rejected it'
  return JSON.stringify({ timestamp, level: 'WARNING', logger_name: 'Logs', message })
}

const BATCH_REJECTION_CODES: readonly unknown[] = [
  'P2P_RPC_INVALID_PARAMS',
  'P2P_RPC_INVALID_REQUEST',
  'P2P_RPC_PARSE_ERROR',
  'P2P_TRANSPORT_TOO_LARGE',
]

function isBatchRejection(error: unknown): boolean {
  return BATCH_REJECTION_CODES.includes(codeOf(error))
}
