import { Readable } from 'node:stream'
import type { SecretMask } from '../../base/secrets/secret-mask.ts'
import { type Clock, delay } from '../../base/time.ts'
import type { ChildExit } from '../../platform/os/index.ts'
import { readLines } from '../processes/output/output-lines.ts'
import type { ServiceLog } from '../processes/output/service-log.ts'
import {
  type HeldRunFacts,
  type Launch,
  OUTPUT_BYTES_MIN,
  type ParamsOf,
  type ShimEvent,
  type ShimRequester,
} from './protocol.ts'

/** After a run has exited, its output ends with a pause or after a time limit, because a daemon may keep the pipes open. */
const LAST_OUTPUT_MS = { pause: 1_000, max: 10_000 }

interface ShimRunNeeds {
  shim: ShimRequester
  clock: Clock
  acknowledge(stream: number, bytes: number): void
  onDeleted: () => void
}

interface Output {
  /** Emits the chunks, which {@link ShimRun.logTo} passes on. */
  stream: Readable
  /** When each chunk that has not been read yet was written. */
  times: number[]
  bytes: number
  isEnded: boolean
}

/** A process or container that the shim holds, with a record that the next node process receives. */
export class ShimRun<Record = unknown> {
  /** Whether an earlier node process started the run. */
  readonly isAdopted: boolean
  readonly #needs: ShimRunNeeds
  readonly #id: string
  readonly #createdAtMs: number
  readonly #exited = Promise.withResolvers<ChildExit>()
  readonly #outputs: Output[] = [0, 1].map(() => ({
    stream: new Readable({ objectMode: true, read() {} }),
    times: [],
    bytes: 0,
    isEnded: false,
  }))
  readonly #logged: Promise<unknown>[] = []
  #drained = Promise.withResolvers<void>()
  #record: Record
  #pid: number | undefined
  #hasExited = false
  #isHeld: boolean
  #isDrained = false
  #isStopping = false
  #messages: unknown[] = []
  #onMessage: ((message: unknown) => void) | undefined

  constructor(needs: ShimRunNeeds, { run, record, pid, exit }: HeldRunFacts, isAdopted: boolean) {
    this.#needs = needs
    this.#id = run
    this.#createdAtMs = needs.clock.wallMs()
    this.#record = record as Record
    this.#pid = pid
    this.isAdopted = isAdopted
    this.#isHeld = isAdopted
    if (exit) this.receive({ type: 'exit', run, exit })
  }

  get record(): Record {
    return this.#record
  }

  /** Undefined once the process group has exited, because the number may then belong to another process. */
  get pid(): number | undefined {
    return this.#hasExited ? undefined : this.#pid
  }

  /** Whether the shim has reached the end of the output. */
  get isDrained(): boolean {
    return this.#isDrained
  }

  /** Resolves when a spawned process and its whole group have exited. */
  get exited(): Promise<ChildExit> {
    return this.#exited.promise
  }

  /** Adds to the record. The shim receives it before anything else that this process does afterwards can depend on it. */
  note(facts: Partial<Record>): void {
    this.#record = { ...this.#record, ...facts }
    if (this.#isHeld) this.#needs.shim.send('note', this.#noted())
  }

  /** Makes the shim wait for the rest of the process group when its leader exits, instead of killing it. */
  async expectStop(): Promise<void> {
    this.#isStopping = true
    await this.#needs.shim.request('note', this.#noted())
  }

  async spawn(launch: Launch): Promise<number> {
    this.#isHeld = true
    try {
      this.#pid = (await this.#needs.shim.request('spawn', { run: this.#id, record: this.#record, launch })).pid
      return this.#pid
    } catch (error) {
      this.#isHeld = false
      throw error
    }
  }

  async attach(target: Omit<ParamsOf<'attach'>, 'run' | 'record'>): Promise<void> {
    this.#isHeld = true
    this.#isDrained = false
    this.#drained = Promise.withResolvers()
    await this.#needs.shim.request('attach', { run: this.#id, record: this.#record, ...target })
  }

  send(message: object): void {
    this.#needs.shim.send('send', { run: this.#id, message })
  }

  /** Passes on the process's IPC messages, beginning with those that have been waiting. */
  onMessage(listener: (message: unknown) => void): void {
    this.#onMessage = listener
    for (const message of this.#messages.splice(0)) listener(message)
  }

  /** Writes the output to the log, from the first line that no node process has stored. */
  logTo(log: ServiceLog, mask: SecretMask | undefined): void {
    for (const [index, output] of this.#outputs.entries()) {
      const { stream, times } = output
      let atMs = 0
      let readBytes = 0
      let acknowledged = 0
      stream.on('data', (chunk: Buffer) => {
        atMs = times.shift() ?? atMs
        readBytes += chunk.length
      })
      readLines(stream, {
        clock: this.#needs.clock,
        level: index === 0 ? 'INFO' : 'WARNING',
        mask,
        isRunning: () => true,
        onLine: ({ level, message, fields }) =>
          log.write(level, message, { ...fields }, { atMs, isBacklog: this.isAdopted && atMs < this.#createdAtMs }),
        onLogged: (loggedBytes) => {
          const bytes = Math.max(loggedBytes, readBytes - OUTPUT_BYTES_MIN / 2)
          if (bytes > acknowledged) this.#needs.acknowledge(index, bytes)
          acknowledged = bytes
        },
      })
      this.#logged.push(new Promise((closed) => stream.once('close', closed)))
    }
  }

  /** Waits until the output of a run that has exited is logged. Idempotent. */
  async finishOutput(): Promise<void> {
    const { clock } = this.#needs
    const untilMs = clock.nowMs() + LAST_OUTPUT_MS.max
    const received = (): number => this.#outputs.reduce((sum, { bytes }) => sum + bytes, 0)
    for (let isFlowing = this.#isHeld && !this.#outputs[0]?.isEnded; isFlowing && clock.nowMs() < untilMs; ) {
      const before = received()
      const waited = new AbortController()
      const paused = delay(clock, LAST_OUTPUT_MS.pause, waited.signal).then(() => true)
      const isOpen = await Promise.race([paused, this.#drained.promise]).finally(() => waited.abort())
      isFlowing = isOpen === true && (received() > before || this.#outputs.some(({ times }) => times.length > 0))
    }
    for (const output of this.#outputs) {
      if (!output.isEnded) output.stream.push(null)
      output.isEnded = true
    }
    await Promise.all(this.#logged)
  }

  /** Makes the shim delete the run, and kill its process if there still is one. Idempotent. */
  release(): void {
    const { shim, onDeleted } = this.#needs
    if (this.#isHeld) void shim.request('release', { run: this.#id }).then(onDeleted)
    else onDeleted()
    this.#isHeld = false
  }

  receive(event: Extract<ShimEvent, { run: string }>): void {
    switch (event.type) {
      case 'output':
        return this.#add(event)
      case 'drained':
        this.#isDrained = true
        return this.#drained.resolve()
      case 'exit':
        this.#hasExited = true
        return this.#exited.resolve(event.exit)
      case 'message':
        if (this.#onMessage) this.#onMessage(event.message)
        else this.#messages.push(event.message)
    }
  }

  #add({ stream, text, atMs }: Extract<ShimEvent, { type: 'output' }>): void {
    const output = this.#outputs[stream] as Output
    output.bytes += text.length
    if (output.isEnded) return this.#needs.acknowledge(stream, output.bytes)
    output.times.push(atMs)
    output.stream.push(Buffer.from(text, 'latin1'))
  }

  #noted(): ParamsOf<'note'> {
    return { run: this.#id, record: this.#record, isStopping: this.#isStopping }
  }
}
