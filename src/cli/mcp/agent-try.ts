import { once } from 'node:events'
import { spanText } from '../../base/text/relative-time.ts'
import type { CliContext, Output } from '../../client/context.ts'
import { styler } from '../../client/terminal/style.ts'
import { type OpenRehearsal, openRehearsal } from '../rehearsal/open-rehearsal.ts'
import { type RehearsalVerdict, verdictText } from '../rehearsal/verdict.ts'

/** One rehearsal of an agent. It outlives the call that has started it, because clients cancel calls that take long. */
export class AgentTry implements AsyncDisposable {
  readonly file: string
  readonly rehearsal: Promise<OpenRehearsal>
  /** Whether a call has ended with its result. */
  isReported = false
  readonly #verdict: Promise<RehearsalVerdict>
  readonly #abandoned = new AbortController()
  readonly #startedAtMs: number
  /** That of the latest call. */
  #output: Output

  /** @param after resolves once the previous rehearsal is out of the way */
  constructor(cli: CliContext, file: string, deadlineMs: number, after: PromiseLike<void> | undefined) {
    this.file = file
    this.#startedAtMs = cli.wallMs()
    this.#output = cli.output

    const { signal } = this.#abandoned
    const output: Output = { write: (text) => this.#output.write(text) }
    const own: CliContext = { ...cli, output, stderr: output, interruption: () => ({ signal, dispose() {} }) }
    this.rehearsal = Promise.resolve(after).then(() => openRehearsal(own, file, { deadline: deadlineMs }))
    this.#verdict = this.#run()
    // It may fail while no call waits.
    this.#verdict.catch(() => {})
  }

  /** Waits for the verdict, and prints it unless the call is cancelled first. @returns the exit code */
  async report(cli: CliContext): Promise<number> {
    const { signal } = cli.interruption()
    const isResumed = this.#output !== cli.output
    this.#output = cli.output

    if (!signal.aborted) await Promise.race([this.#verdict.catch(() => {}), once(signal, 'abort')])
    signal.throwIfAborted()
    this.isReported = true

    const verdict = await this.#verdict
    if (isResumed && verdict.output !== undefined) cli.output.write(`\n${verdict.output}\n`)
    cli.output.write(verdictText(verdict, styler(cli.output, {})))
    cli.output.write(`Until the next try, the other tools know this rehearsal as ${verdict.preview}\n`)
    if (isResumed) {
      const age = spanText(cli.wallMs() - this.#startedAtMs)
      cli.output.write(`This try began ${age} ago. If you have changed a file since, call try again\n`)
    }
    return verdict.verdict === 'passed' ? 0 : 1
  }

  /** Stops the test, and deletes the rehearsal. Never rejects. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#abandoned.abort(new Error('A later try has replaced this one'))
    await this.#verdict.catch(() => {})

    const rehearsal = await this.rehearsal.catch(() => undefined)
    await rehearsal?.[Symbol.asyncDispose]()
  }

  async #run(): Promise<RehearsalVerdict> {
    const { signal } = this.#abandoned
    const rehearsal = await this.rehearsal
    signal.throwIfAborted()

    const verdict = await rehearsal.run(signal)
    // The connection keeps it from being removed. If the deploy was refused, there is nothing to keep.
    await rehearsal.client.connect().catch(() => {})
    return verdict
  }
}
