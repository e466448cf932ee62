import type { Readable } from 'node:stream'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { SilenceReport } from '../../base/services/silence.ts'
import type { Clock, Timer } from '../../base/time.ts'
import type { SilenceReply } from '../tunnel/tunnel-protocol.ts'

/** An instance is reported to its node if it has sent nothing for this long after a request. */
const SUSPECT_MS = 3_000
const REPEAT_MS = 2_000
/** Instances that share a cause, such as a lock in their database, fall silent within about this time of each other. */
const TOGETHER_MS = 30_000
const UNUSED_MS_MAX = 5 * 60_000

type SendReport = (report: SilenceReport) => Promise<SilenceReply>

interface InstanceAddress {
  service: string
  nodeId: NodeId
  instance: string
}

/** Notices the instances that get requests and send nothing. Their nodes decide what that means. */
export class SilentInstances {
  readonly #clock: Clock
  /** By service, and then by node and instance. */
  readonly #services = new Map<string, Map<string, InstanceSilence>>()
  #prunedMs = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Listens to a new tunnel. @returns the state that all tunnels to its instance share */
  watch({ service, nodeId, instance }: InstanceAddress, stream: Readable, send: SendReport): InstanceSilence {
    this.#prune()

    const siblings = this.#services.get(service) ?? new Map<string, InstanceSilence>()
    this.#services.set(service, siblings)

    const key = `${nodeId} ${instance}`
    const silence = siblings.get(key) ?? new InstanceSilence(this.#clock, nodeId, siblings)
    siblings.set(key, silence)
    silence.listen(stream, send)
    return silence
  }

  /** Returns the nodes on which no instance of the service responds. */
  silentNodes(service: string): NodeId[] {
    const instances = [...(this.#services.get(service)?.values() ?? [])]
    return instances.filter(({ reply }) => reply === 'all-silent').map(({ nodeId }) => nodeId)
  }

  close(): void {
    for (const instances of this.#services.values()) for (const silence of instances.values()) silence.stop()
  }

  #prune(): void {
    const nowMs = this.#clock.nowMs()
    if (nowMs - this.#prunedMs < UNUSED_MS_MAX) return

    this.#prunedMs = nowMs
    for (const [service, instances] of this.#services) {
      for (const [key, silence] of instances) if (silence.isUnused) instances.delete(key)
      if (instances.size === 0) this.#services.delete(service)
    }
  }
}

/** Measures how long one instance has been silent. A request costs it two readings of the clock, and no timer of its own. */
export class InstanceSilence {
  readonly nodeId: NodeId
  /** What the node has last said about the current silence. */
  reply: SilenceReply = 'responsive'
  readonly #clock: Clock
  readonly #siblings: ReadonlyMap<string, InstanceSilence>
  #send: SendReport | undefined
  #tunnels = 0
  #timeoutMs = 0
  #heardMs = Number.NEGATIVE_INFINITY
  /** The time of the first request since the instance was last heard. */
  #sinceMs: number | undefined
  /** Stays set while a report is in flight. */
  #timer: Timer | undefined

  constructor(clock: Clock, nodeId: NodeId, siblings: ReadonlyMap<string, InstanceSilence>) {
    this.#clock = clock
    this.nodeId = nodeId
    this.#siblings = siblings
  }

  /** Whether the instance does not respond to its own node either. */
  get isConfirmed(): boolean {
    return this.reply !== 'responsive'
  }

  get isUnused(): boolean {
    return this.#tunnels === 0 && !this.#timer && this.#clock.nowMs() - this.#heardMs > UNUSED_MS_MAX
  }

  listen(stream: Readable, send: SendReport): void {
    this.#send = send
    this.#tunnels++
    stream.once('close', () => this.#tunnels--)

    // A listener for 'data' would take the bytes from the stream's reader.
    const push = stream.push.bind(stream)
    stream.push = (chunk: unknown, encoding) => {
      if (chunk !== null) this.heard()
      return push(chunk, encoding)
    }
  }

  /** A slow upload occupies a single-threaded server. Its start says nothing, because the kernel buffers that. */
  listenToUpload(request: Readable): void {
    const beganMs = this.#clock.nowMs()
    request.on('data', () => {
      if (this.#clock.nowMs() - beganMs >= SUSPECT_MS) this.heard()
    })
  }

  /** Notes a request, whose response may take `timeoutMs`. */
  requested(timeoutMs: number): void {
    this.#timeoutMs = Math.max(this.#timeoutMs, timeoutMs)
    this.#sinceMs ??= this.#clock.nowMs()
    if (!this.#timer) this.#checkAfter(SUSPECT_MS)
  }

  heard(): void {
    this.#heardMs = this.#clock.nowMs()
    this.#sinceMs = undefined
    this.reply = 'responsive'
  }

  stop(): void {
    this.#timer?.cancel()
    this.#send = undefined
  }

  #checkAfter(delayMs: number): void {
    this.#timer = this.#send && this.#clock.after(delayMs, () => void this.#check())
  }

  /** Never rejects. */
  async #check(): Promise<void> {
    const sinceMs = this.#sinceMs
    if (sinceMs === undefined || !this.#send) {
      this.#timer = undefined
      return
    }

    const silentMs = this.#clock.nowMs() - sinceMs
    if (silentMs < SUSPECT_MS) return this.#checkAfter(Math.ceil(SUSPECT_MS - silentMs))

    const doOthersRespond = this.#siblings
      .values()
      .some((other) => !other.isConfirmed && other.#heardMs > sinceMs + TOGETHER_MS)
    // A node that cannot be reached says nothing about its instance. The next request begins a new silence.
    const report = { silentMs, timeoutMs: this.#timeoutMs, doOthersRespond }
    const reply = await this.#send(report).catch((): SilenceReply => 'responsive')

    if (this.#sinceMs === sinceMs) {
      this.reply = reply
      if (reply === 'responsive') this.#sinceMs = undefined
    }
    this.#checkAfter(REPEAT_MS)
  }
}
