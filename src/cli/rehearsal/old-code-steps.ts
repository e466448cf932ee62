import { compareAcrossVersions, type StablePage, stablePages } from './read-back.ts'
import type { RehearsalNeeds, RehearsalOptions, RehearsalRunner } from './rehearsal-runner.ts'
import type { Outcome, RehearsalVerdict } from './verdict.ts'

export const OLD_CODE = 'the running code'

/** What the test has done on the running revision. */
export interface OldRun {
  hasPassed: boolean
  pages: StablePage[]
}

/** The steps that a rehearsal adds if it starts from the running revision. */
export class OldCodeSteps {
  readonly warnings: string[] = []
  readonly #needs: RehearsalNeeds
  readonly #options: RehearsalOptions
  readonly #runner: RehearsalRunner

  constructor(needs: RehearsalNeeds, options: RehearsalOptions, runner: RehearsalRunner) {
    this.#needs = needs
    this.#options = options
    this.#runner = runner
  }

  /** Lets the test write data with the running revision. A test of a new feature fails there, which is not held against the change. */
  async writeData(): Promise<OldRun | undefined> {
    const { deploys, client } = this.#needs
    const { revision, request } = this.#options.start ?? {}
    const unmigrated = 'so the change is tried only on empty data'
    if (revision === undefined || deploys.isRefused) return undefined
    if (request === undefined) {
      this.warnings.push(`Revision ${revision} was not rehearsed, ${unmigrated}`)
      return undefined
    }

    this.#runner.begin('deploy', `Starting ${OLD_CODE} (revision ${revision})`)
    const failure = await deploys.deployOld(request)
    if (failure) {
      this.warnings.push(`Revision ${revision} did not start, ${unmigrated}: ${failure.message}`)
      return undefined
    }

    await client.connect()
    const testFailure = (await this.#runner.visitSites()) ?? (await this.#runner.runTest(OLD_CODE))
    if (testFailure)
      this.warnings.push(
        `The test failed on revision ${revision}, so the change may have met little data: ${testFailure.message}`,
      )
    return { hasPassed: !testFailure, pages: await stablePages(this.#runner.readBack) }
  }

  /** Call it once the new code runs. */
  async checkMigration({ pages }: OldRun): Promise<Outcome | undefined> {
    this.#runner.begin('migration', `Checking the data that ${OLD_CODE} wrote`)
    const lost = await compareAcrossVersions(this.#runner.readBack, pages)
    if (lost.length === 0) return undefined
    if (this.#options.isIntended) return void this.warnings.push(...lost)

    const fix = 'If that is meant, add --intended, or put [intended] in the subject of the commit'
    return {
      ...this.#runner.failure(`The change loses or cannot read data that ${OLD_CODE} wrote. ${fix}`),
      lost_pages: lost,
    }
  }

  /** A rollback keeps the data, and old instances meet it during every rollout. */
  async tryOnNewData({ hasPassed, pages }: OldRun): Promise<RehearsalVerdict['old_code']> {
    const { cli, deploys, client } = this.#needs
    const subject = `The code of revision ${this.#options.start?.revision}`
    cli.stderr.write(`Returning to ${OLD_CODE}, with the new data\n`)

    const notStarted = await deploys.returnToOld()
    if (deploys.isRefused)
      return { verdict: 'unknown', message: `${subject} was not tried on the new data. ${notStarted?.message}` }

    await client.connect()
    const failure = notStarted ?? (await this.#runner.visitSites())
    const [lost] = failure ? [] : await compareAcrossVersions(this.#runner.readBack, pages)
    const testFailure = hasPassed && !failure && !lost ? await this.#runner.runTest(OLD_CODE) : undefined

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
}
