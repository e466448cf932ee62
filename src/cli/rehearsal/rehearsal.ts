import { messageOf } from '../../base/errors.ts'
import { plural } from '../../base/text/plural.ts'
import type { CliContext } from '../../client/context.ts'
import type { Session } from '../../client/session/connect.ts'
import { followOperation } from '../../client/session/follow/follow-operation.ts'
import type { RehearsalStart } from '../../deploy/contract/project.ts'
import { WRITTEN_DATA_CALL_MS_MAX } from '../../runtime/contract/written-data.ts'
import { compareAcrossVersions, comparePages, type ReadBackNeeds, type StablePage, stablePages } from './read-back.ts'
import type { RehearsalDeploys } from './rehearsal-deploys.ts'
import { runTest, type TestRun } from './run-test.ts'
import type { SiteClient, SiteRequest, SiteResponse } from './site-client.ts'
import { StepOutput } from './step-output.ts'
import { requestText, type TestTraffic } from './test-traffic.ts'
import { hasPassedOrStarted, type Outcome, type RehearsalStep, type RehearsalVerdict } from './verdict.ts'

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

const OLD_CODE = 'the running code'

/** What the test has done on the running revision. */
interface OldRun {
  hasPassed: boolean
  pages: StablePage[]
}

/** The steps of a rehearsal. */
export class Rehearsal {
  readonly warnings: string[] = []
  readonly #needs: RehearsalNeeds
  readonly #options: RehearsalOptions
  #step: RehearsalStep = 'deploy'

  constructor(needs: RehearsalNeeds, options: RehearsalOptions) {
    this.#needs = needs
    this.#options = options
  }

  /** Rejects only if the user interrupts it. */
  async run(): Promise<Outcome> {
    const { client, signal } = this.#needs
    try {
      const outcome = await this.#runSteps()
      if (this.#options.start) await this.#needs.deploys.requireOwn()
      if (outcome.verdict !== 'failed' || !client.wasDisconnected) return outcome

      const message = `The connection to the leader was lost, which may be the cause of this: ${outcome.message}`
      return { ...outcome, verdict: 'unknown', message }
    } catch (error) {
      signal.throwIfAborted()
      return { verdict: 'unknown', step: this.#step, message: `The rehearsal could not finish: ${messageOf(error)}` }
    }
  }

  async #runSteps(): Promise<Outcome> {
    const oldRun = await this.#runOldCode()
    const failure = (await this.#deploy(oldRun)) ?? (await this.#checkMigration(oldRun)) ?? (await this.#test(oldRun))
    if (failure?.step === 'deploy') return failure
    if (failure) return { ...failure, outside_volumes: await this.#examine().catch(() => []) }

    const outcome = await this.#checkData()
    if (!oldRun || !hasPassedOrStarted(outcome) || !this.#needs.deploys.hasData) return outcome
    const { requestCount, failures } = this.#needs.traffic
    const counts = { requests: requestCount, failed_requests: [...failures] }
    return { ...outcome, ...counts, old_code: await this.#tryOldCodeAgain(oldRun) }
  }

  /** Lets the test write data with the running revision. A test of a new feature fails there, which is not held against the change. */
  async #runOldCode(): Promise<OldRun | undefined> {
    const { deploys, client } = this.#needs
    const { revision, request } = this.#options.start ?? {}
    const unmigrated = 'so the change is tried only on empty data'
    if (revision === undefined || deploys.isRefused) return undefined
    if (request === undefined) {
      this.warnings.push(`Revision ${revision} was not rehearsed, ${unmigrated}`)
      return undefined
    }

    this.#begin('deploy', `Starting ${OLD_CODE}, that of revision ${revision}`)
    const failure = await deploys.deployOld(request)
    if (failure) {
      this.warnings.push(`Revision ${revision} did not start, ${unmigrated}: ${failure.message}`)
      return undefined
    }

    await client.connect()
    const testFailure = (await this.#visitSites()) ?? (await this.#runTest(OLD_CODE))
    if (testFailure)
      this.warnings.push(
        `The test failed on revision ${revision}, so the change may have met little data: ${testFailure.message}`,
      )
    return { hasPassed: !testFailure, pages: await stablePages(this.#readBack) }
  }

  async #deploy(oldRun: OldRun | undefined): Promise<Outcome | undefined> {
    const { deploys, client } = this.#needs
    this.#step = 'deploy'
    const failure = await deploys.deployNew()
    if (failure && oldRun && !deploys.isRefused)
      return { ...failure, message: `${failure.message}. It was deployed over the data that ${OLD_CODE} wrote` }
    if (failure) return failure

    this.#step = 'start'
    await client.connect()
    return this.#visitSites()
  }

  async #checkMigration(oldRun: OldRun | undefined): Promise<Outcome | undefined> {
    if (!oldRun) return undefined

    this.#begin('migration', `Checking the data that ${OLD_CODE} wrote`)
    const lost = await compareAcrossVersions(this.#readBack, oldRun.pages)
    if (lost.length === 0) return undefined
    if (this.#options.isIntended) return void this.warnings.push(...lost)

    const fix = 'If that is meant, add --intended, or put [intended] in the subject of the commit'
    return {
      ...this.#failure(`The change loses or cannot read data that ${OLD_CODE} wrote. ${fix}`),
      lost_pages: lost,
    }
  }

  async #test(oldRun: OldRun | undefined): Promise<Outcome | undefined> {
    const failure = await this.#runTest()
    if (!failure || !oldRun?.hasPassed) return failure

    const advice = `It had passed on ${OLD_CODE}, whose data is still there. If it cannot run twice, give its users and texts new names`
    return { ...failure, message: `${failure.message}. ${advice}` }
  }

  /** A rollback keeps the data, and old instances meet it during every rollout. */
  async #tryOldCodeAgain({ hasPassed, pages }: OldRun): Promise<RehearsalVerdict['old_code']> {
    const { cli, deploys, client } = this.#needs
    const subject = `The code of revision ${this.#options.start?.revision}`
    cli.stderr.write(`Returning to ${OLD_CODE}, with the new data\n`)

    const notStarted = await deploys.returnToOld()
    if (deploys.isRefused)
      return { verdict: 'unknown', message: `${subject} was not tried on the new data. ${notStarted?.message}` }

    await client.connect()
    const failure = notStarted ?? (await this.#visitSites())
    const [lost] = failure ? [] : await compareAcrossVersions(this.#readBack, pages)
    const testFailure = hasPassed && !failure && !lost ? await this.#runTest(OLD_CODE) : undefined

    const cause = failure?.message ?? lost ?? testFailure?.message
    if (cause !== undefined)
      return {
        verdict: 'fails',
        message: `${subject} fails on the new data, so it may fail during the deploy and after a rollback: ${cause}`,
      }
    if (hasPassed && this.#options.test)
      return { verdict: 'passes', message: `${subject} still passes on the new data` }
    return { verdict: 'unknown', message: `${subject} starts on the new data, but no test shows that it works` }
  }

  get #readBack(): ReadBackNeeds {
    const { cli, traffic, signal } = this.#needs
    return { traffic, send: this.#send, pause: (ms) => cli.pause(ms, signal) }
  }

  async #examine(): Promise<RehearsalVerdict['outside_volumes']> {
    const { session, signal } = this.#needs
    const options = { params: this.#options.params, signal, timeoutMs: WRITTEN_DATA_CALL_MS_MAX }
    return (await session.call('POST /api/previews/{project}/{name}/examine', options)).outside_volumes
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

  /** @param target the code that runs, unless it is the new one */
  async #runTest(target?: string): Promise<Outcome | undefined> {
    const { cli, traffic, signal } = this.#needs
    const { test } = this.#options
    if (!test) return undefined

    this.#begin('test', `Running the test against ${target ?? test.url}`)
    traffic.beginRun()
    const output = new StepOutput(cli.stderr)
    const failure = await runTest(cli, { ...test, output, signal })
    if (output.isCut) cli.stderr.write(`It ends with:\n${output.tail}`)
    if (/[^\n]$/.test(output.tail)) cli.stderr.write('\n')

    if (failure !== undefined) return { ...this.#failure(failure), output: output.tail }
    if (traffic.requestCount > 0) return undefined
    return this.#failure('The test passed without a request to the site. Make it use the address in SITE_URL')
  }

  async #checkData(): Promise<Outcome> {
    const { cli, session, deploys, signal } = this.#needs
    const { params } = this.#options

    this.#begin('restart', 'Replacing every instance')
    const pages = await stablePages(this.#readBack)
    const outside = await this.#examine()
    const exited = await deploys.exitedServices()
    const started = await session.call('POST /api/previews/{project}/{name}/restart', { params, signal })
    const restart = await followOperation(cli, session, started, { isQuiet: true })
    signal.throwIfAborted()

    const failure = restart?.state === 'succeeded' ? await this.#visitSites() : this.#failure(`${restart?.message}`)
    if (failure) return { ...failure, message: `It did not start again: ${failure.message}`, outside_volumes: outside }

    this.#begin('data', 'Checking that the data is still there')
    const { lost, isSignedOut, proofs, unchecked } = await comparePages(this.#readBack, pages)
    const evidence = { lost_pages: lost, unchecked_writes: unchecked, outside_volumes: outside }
    if (lost.length + outside.length === 0) return { ...this.#success(proofs, exited), ...evidence }

    const places = 'a database, a bucket or a folder under "volumes"'
    const message =
      isSignedOut && outside.length === 0
        ? `A deploy or a restart signs visitors out, and may lose their accounts. Keep both in ${places}, and sign sessions with a fixed secret`
        : `A deploy or a restart loses data. Keep it in ${places}`
    return { ...this.#failure(message), ...evidence }
  }

  #success([proof]: readonly string[], [exited]: readonly string[]): Outcome {
    const { requestCount, hasWritten, failures } = this.#needs.traffic
    const step = this.#step
    if (exited !== undefined)
      return {
        verdict: 'unproven',
        step,
        message: `${exited} has exited meanwhile. For the cause, run: p2p logs ${exited}`,
      }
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
