import type { CliContext } from '../../client/context.ts'
import type { Session } from '../../client/session/connect.ts'
import type { RehearsalStart } from '../../deploy/contract/project.ts'
import type { ReadBackNeeds } from './read-back.ts'
import type { RehearsalDeploys } from './rehearsal-deploys.ts'
import { runTest, type TestRun } from './run-test.ts'
import type { SiteClient, SiteRequest, SiteResponse } from './site-client.ts'
import { StepOutput } from './step-output.ts'
import { requestText, type TestTraffic } from './test-traffic.ts'
import type { Outcome, RehearsalStep } from './verdict.ts'

export interface RehearsalNeeds {
  cli: CliContext
  session: Session
  deploys: RehearsalDeploys
  client: SiteClient
  traffic: TestTraffic
  signal: AbortSignal
}

export interface RehearsalOptions {
  params: { project: string; name: string }
  /** The addresses of the apps. */
  urls: readonly URL[]
  test: Omit<TestRun, 'output' | 'signal'> | undefined
  /** Set if it starts from the running revision. */
  start: RehearsalStart | undefined
  /** Whether the user accepts that pages no longer show the old data. */
  isIntended: boolean
}

/** Runs the checks that the old and the new code share, and tracks the current step. A check returns undefined if it passes. */
export class RehearsalRunner {
  /** The step that a failure is attributed to. */
  step: RehearsalStep = 'deploy'
  readonly #needs: RehearsalNeeds
  readonly #options: RehearsalOptions

  constructor(needs: RehearsalNeeds, options: RehearsalOptions) {
    this.#needs = needs
    this.#options = options
  }

  begin(step: RehearsalStep, text: string): void {
    this.step = step
    this.#needs.cli.stderr.write(`${text}\n`)
  }

  failure(message: string): Outcome {
    return { verdict: 'failed', step: this.step, message }
  }

  async visitSites(): Promise<Outcome | undefined> {
    for (const { host, pathname } of this.#options.urls) {
      const request = { method: 'GET', url: pathname, headers: { host, accept: 'text/html,*/*' } }
      const response = await this.#send(request)
      if (!response) return this.failure(`${requestText(request)} got no response`)
      if (response.status >= 500) return this.failure(`${requestText(request)} responded with ${response.status}`)

      this.#needs.traffic.recordShown(response.body)
    }
    return undefined
  }

  /** @param target the code that runs, unless it is the new one */
  async runTest(target?: string): Promise<Outcome | undefined> {
    const { cli, traffic, signal } = this.#needs
    const { test } = this.#options
    if (!test) return undefined

    this.begin('test', `Running the test against ${target ?? test.url}`)
    traffic.beginRun()
    const output = new StepOutput(cli.stderr)
    const failure = await runTest(cli, { ...test, output, signal })
    if (output.isCut) cli.stderr.write(`It ends with:\n${output.tail}`)
    if (/[^\n]$/.test(output.tail)) cli.stderr.write('\n')

    if (failure !== undefined) return { ...this.failure(failure), output: output.tail }
    if (traffic.requestCount > 0) return undefined
    return this.failure('The test passed without a request to the site. Make it use the address in SITE_URL')
  }

  get readBack(): ReadBackNeeds {
    const { cli, traffic, signal } = this.#needs
    return { traffic, send: this.#send, pause: (ms) => cli.pause(ms, signal) }
  }

  readonly #send = async (request: SiteRequest, timeoutMs?: number): Promise<SiteResponse | undefined> => {
    const { client, signal } = this.#needs
    const response = await client.send(request, signal, timeoutMs).catch(() => undefined)
    signal.throwIfAborted()
    return response
  }
}
