import { messageOf } from '../../base/errors.ts'
import { plural } from '../../base/text/plural.ts'
import { followOperation } from '../../client/session/follow/follow-operation.ts'
import { WRITTEN_DATA_CALL_MS_MAX } from '../../runtime/contract/written-data.ts'
import { OLD_CODE, OldCodeSteps, type OldRun } from './old-code-steps.ts'
import { comparePages, stablePages } from './read-back.ts'
import { type RehearsalNeeds, type RehearsalOptions, RehearsalRunner } from './rehearsal-runner.ts'
import { hasPassedOrStarted, type Outcome, type RehearsalVerdict } from './verdict.ts'

/** The order of a rehearsal's steps, and those that try the new code: deploy it, test it, restart it and check its data. */
export class Rehearsal {
  readonly #needs: RehearsalNeeds
  readonly #options: RehearsalOptions
  readonly #runner: RehearsalRunner
  readonly #oldCode: OldCodeSteps

  constructor(needs: RehearsalNeeds, options: RehearsalOptions) {
    this.#needs = needs
    this.#options = options
    this.#runner = new RehearsalRunner(needs, options)
    this.#oldCode = new OldCodeSteps(needs, options, this.#runner)
  }

  get warnings(): readonly string[] {
    return this.#oldCode.warnings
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
      return {
        verdict: 'unknown',
        step: this.#runner.step,
        message: `The rehearsal could not finish: ${messageOf(error)}`,
      }
    }
  }

  async #runSteps(): Promise<Outcome> {
    const oldRun = await this.#oldCode.writeData()

    let failure = await this.#deploy(oldRun)
    if (oldRun) failure ??= await this.#oldCode.checkMigration(oldRun)
    failure ??= await this.#test(oldRun)
    if (failure?.step === 'deploy') return failure
    if (failure) return { ...failure, outside_volumes: await this.#examine().catch(() => []) }

    const outcome = await this.#checkData()
    if (!oldRun || !hasPassedOrStarted(outcome) || !this.#needs.deploys.hasData) return outcome

    const { requestCount, failures } = this.#needs.traffic
    const counts = { requests: requestCount, failed_requests: [...failures] }
    return { ...outcome, ...counts, old_code: await this.#oldCode.tryOnNewData(oldRun) }
  }

  async #deploy(oldRun: OldRun | undefined): Promise<Outcome | undefined> {
    const { deploys, client } = this.#needs
    this.#runner.step = 'deploy'
    const failure = await deploys.deployNew()
    if (failure && oldRun && !deploys.isRefused)
      return { ...failure, message: `${failure.message}. It was deployed over the data that ${OLD_CODE} wrote` }
    if (failure) return failure

    this.#runner.step = 'start'
    await client.connect()
    return this.#runner.visitSites()
  }

  async #test(oldRun: OldRun | undefined): Promise<Outcome | undefined> {
    const failure = await this.#runner.runTest()
    if (!failure || !oldRun?.hasPassed) return failure

    const [failedRequest] = this.#needs.traffic.failures
    const evidence = failedRequest === undefined ? [] : [`Its first failed request was ${failedRequest}`]
    const causes = `It had passed on ${OLD_CODE}, so either the change has broken the app, or the test cannot run twice on the same data and needs new names for its users and texts`
    return { ...failure, message: [failure.message, ...evidence, causes].join('. ') }
  }

  async #checkData(): Promise<Outcome> {
    const { cli, session, deploys, signal } = this.#needs
    const { params } = this.#options

    this.#runner.begin('restart', 'Replacing every instance')
    const pages = await stablePages(this.#runner.readBack)
    const outside = await this.#examine()
    const exited = await deploys.exitedServices()
    const started = await session.call('POST /api/previews/{project}/{name}/restart', { params, signal })
    const restart = await followOperation(cli, session, started, { isQuiet: true })
    signal.throwIfAborted()

    const failure =
      restart?.state === 'succeeded' ? await this.#runner.visitSites() : this.#runner.failure(`${restart?.message}`)
    if (failure) return { ...failure, message: `It did not start again: ${failure.message}`, outside_volumes: outside }

    this.#runner.begin('data', 'Checking that the data is still there')
    const { lost, isSignedOut, proofs, unchecked } = await comparePages(this.#runner.readBack, pages)
    const evidence = { lost_pages: lost, unchecked_writes: unchecked, outside_volumes: outside }
    if (lost.length + outside.length === 0) return { ...this.#judgeTest(proofs, exited), ...evidence }

    const places = 'a database, a bucket or a folder under "volumes"'
    const message =
      isSignedOut && outside.length === 0
        ? `A deploy or a restart signs visitors out, and may lose their accounts. Keep both in ${places}, and sign sessions with a fixed secret`
        : `A deploy or a restart loses data. Keep it in ${places}`
    return { ...this.#runner.failure(message), ...evidence }
  }

  #judgeTest([proof]: readonly string[], [exited]: readonly string[]): Outcome {
    const { requestCount, hasWritten, failures } = this.#needs.traffic
    const { step } = this.#runner
    if (exited !== undefined)
      return this.#runner.failure(`${exited} has exited meanwhile. For the cause, run: p2p logs ${exited}`)
    if (!this.#options.test)
      return { verdict: 'unproven', step, message: 'It starts, but is unproven. Add "test" to p2p.yaml' }

    const passed = `The test passed with ${plural(requestCount, 'request')}`
    if (failures.length > 0) return this.#runner.failure(`${passed}, but it ignored a server error (${failures[0]})`)
    if (!hasWritten)
      return { verdict: 'passed', step, message: `${passed}. It only read, so it proves nothing of data` }
    if (proof !== undefined)
      return { verdict: 'passed', step, message: `${passed}, and ${proof} still shows what it wrote on new instances` }

    const fix = 'Make it write a text of its own, and read that back with a GET request while it is still signed in'
    return { verdict: 'unproven', step, message: `${passed}, but no page shows what it wrote. ${fix}` }
  }

  async #examine(): Promise<RehearsalVerdict['outside_volumes']> {
    const { session, signal } = this.#needs
    const options = { params: this.#options.params, signal, timeoutMs: WRITTEN_DATA_CALL_MS_MAX }
    return (await session.call('POST /api/previews/{project}/{name}/examine', options)).outside_volumes
  }
}
