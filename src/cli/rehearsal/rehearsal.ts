import { messageOf } from '../../base/errors.ts'
import { plural } from '../../base/text/plural.ts'
import type { CliContext } from '../../client/context.ts'
import type { Session } from '../../client/session/connect.ts'
import { followOperation } from '../../client/session/follow/follow-operation.ts'
import { WRITTEN_DATA_CALL_MS_MAX } from '../../runtime/contract/written-data.ts'
import { comparePages, stablePages } from './read-back.ts'
import { runTest, type TestRun } from './run-test.ts'
import type { SiteClient, SiteRequest, SiteResponse } from './site-client.ts'
import { StepOutput } from './step-output.ts'
import { requestText, type TestTraffic } from './test-traffic.ts'
import type { RehearsalStep, RehearsalVerdict } from './verdict.ts'

export interface RehearsalNeeds {
  cli: CliContext
  session: Session
  client: SiteClient
  traffic: TestTraffic
  signal: AbortSignal
}

export interface RehearsalOptions {
  params: { project: string; name: string }
  /** The addresses of the apps. */
  urls: readonly URL[]
  test: Omit<TestRun, 'output' | 'signal'> | undefined
}

export type Outcome = Pick<RehearsalVerdict, 'verdict' | 'step' | 'message'> &
  Partial<Pick<RehearsalVerdict, 'output' | 'lost_pages' | 'unchecked_writes' | 'outside_volumes'>>

/** The steps of `p2p try` that follow its deploy. */
export class Rehearsal {
  readonly #needs: RehearsalNeeds
  readonly #options: RehearsalOptions
  #step: RehearsalStep = 'start'

  constructor(needs: RehearsalNeeds, options: RehearsalOptions) {
    this.#needs = needs
    this.#options = options
  }

  /** Rejects only if the user interrupts it. */
  async run(): Promise<Outcome> {
    const { client, signal } = this.#needs
    try {
      await client.connect()
      const outcome = (await this.#visitSites()) ?? (await this.#test()) ?? (await this.#checkData())
      if (outcome.verdict !== 'failed' || !client.wasDisconnected) return outcome

      const message = `The connection to the leader was lost, which may be the cause of this: ${outcome.message}`
      return { ...outcome, verdict: 'unknown', message }
    } catch (error) {
      signal.throwIfAborted()
      return { verdict: 'unknown', step: this.#step, message: `The rehearsal could not finish: ${messageOf(error)}` }
    }
  }

  async #visitSites(): Promise<Outcome | undefined> {
    for (const { host, pathname } of this.#options.urls) {
      const request = { method: 'GET', url: pathname, headers: { host, accept: 'text/html,*/*' } }
      const response = await this.#send(request)
      if (!response) return this.#failure(`${requestText(request)} got no response`)
      if (response.status >= 500) return this.#failure(`${requestText(request)} responded with ${response.status}`)

      this.#needs.traffic.recordShown(response.body)
    }
    return undefined
  }

  async #test(): Promise<Outcome | undefined> {
    const { cli, traffic, signal } = this.#needs
    const { test } = this.#options
    if (!test) return undefined

    this.#begin('test', `Running the test against ${test.url}`)
    const output = new StepOutput(cli.stderr)
    const failure = await runTest(cli, { ...test, output, signal })
    if (/[^\n]$/.test(output.tail)) cli.stderr.write('\n')

    if (failure !== undefined) return { ...this.#failure(failure), output: output.tail }
    if (traffic.requestCount > 0) return undefined
    return this.#failure('The test passed without a request to the site. Make it use the address in SITE_URL')
  }

  async #checkData(): Promise<Outcome> {
    const { cli, session, traffic, signal } = this.#needs
    const { params } = this.#options

    this.#begin('restart', 'Replacing every instance')
    const readBack = { traffic, send: this.#send, pause: (ms: number) => cli.pause(ms, signal) }
    const pages = await stablePages(readBack)
    const { outside_volumes: outside } = await session.call('POST /api/previews/{project}/{name}/examine', {
      params,
      signal,
      timeoutMs: WRITTEN_DATA_CALL_MS_MAX,
    })
    const started = await session.call('POST /api/previews/{project}/{name}/restart', { params, signal })
    const restart = await followOperation(cli, session, started, { isQuiet: true })
    signal.throwIfAborted()

    const failure = restart?.state === 'succeeded' ? await this.#visitSites() : this.#failure(`${restart?.message}`)
    if (failure) return { ...failure, message: `It did not start again: ${failure.message}`, outside_volumes: outside }

    this.#begin('data', 'Checking that the data is still there')
    const { lost, proofs, unchecked } = await comparePages(readBack, pages)
    const evidence = { lost_pages: lost, unchecked_writes: unchecked, outside_volumes: outside }
    if (lost.length + outside.length === 0) return { ...this.#success(proofs), ...evidence }

    const fix = 'Keep data and sessions in a database, a bucket or a folder under "volumes"'
    return { ...this.#failure(`A deploy or a restart loses data. ${fix}`), ...evidence }
  }

  #success([proof]: readonly string[]): Outcome {
    const { requestCount, hasWritten, failures } = this.#needs.traffic
    const step = this.#step
    if (!this.#options.test)
      return { verdict: 'unproven', step, message: 'It starts, but is unproven. Add "test" to p2p.yaml' }

    const passed = `The test passed with ${plural(requestCount, 'request')}`
    if (failures.length > 0)
      return { verdict: 'unproven', step, message: `${passed}, but it ignored a server error (${failures[0]})` }
    if (!hasWritten)
      return { verdict: 'passed', step, message: `${passed}. It only read, so it proves nothing of data` }
    if (proof !== undefined)
      return { verdict: 'passed', step, message: `${passed}, and ${proof} still shows what it wrote on new instances` }

    const fix = 'Make it write a text of its own, and read that back with a GET request while it is still signed in'
    return { verdict: 'unproven', step, message: `${passed}, but no page shows what it wrote. ${fix}` }
  }

  readonly #send = async (request: SiteRequest, timeoutMs?: number): Promise<SiteResponse | undefined> => {
    const { client, signal } = this.#needs
    const response = await client.send(request, signal, timeoutMs).catch(() => undefined)
    signal.throwIfAborted()
    return response
  }

  #begin(step: RehearsalStep, text: string): void {
    this.#step = step
    this.#needs.cli.stderr.write(`${text}\n`)
  }

  #failure(message: string): Outcome {
    return { verdict: 'failed', step: this.#step, message }
  }
}
