/* Follows one run: decides whether there is still time for a slow test, and records each test once its processes have ended. */
import type { SlowTest } from './slow-tests.ts'
import { type Job, type JobResult, neverRun, type RunHooks } from './test-jobs.ts'
import type { TestResult } from './test-results.ts'

export type Measurement = Pick<TestResult, 'test' | 'outcome' | 'seconds'>

export interface TestRunNeeds {
  elapsedSeconds(): number
  record(measurement: Measurement, output: string): void
}

interface Progress {
  test: SlowTest
  jobs: readonly Job[]
  /** This machine cannot run some of the test's processes. */
  hasSkippedJobs: boolean
  hasStarted: boolean
  results: JobResult[]
}

export class TestRun implements RunHooks {
  /** The tests for which there was no time. */
  readonly notStarted = new Set<SlowTest>()
  readonly #progressByJob = new Map<Job, Progress>()
  readonly #needs: TestRunNeeds
  readonly #endSeconds: number

  /** @param endSeconds a slow test starts only if it is expected to end by then. None is interrupted, which would leave processes and mounts behind */
  constructor(needs: TestRunNeeds, endSeconds: number) {
    this.#needs = needs
    this.#endSeconds = endSeconds
  }

  get slowJobs(): Job[] {
    return [...this.#progressByJob.keys()]
  }

  add(test: SlowTest, jobs: readonly Job[], hasSkippedJobs: boolean): void {
    const progress: Progress = { test, jobs, hasSkippedJobs, hasStarted: false, results: [] }
    for (const job of jobs) this.#progressByJob.set(job, progress)
  }

  mayStart(job: Job): boolean {
    const progress = this.#progressByJob.get(job)
    // Quick tests always run. A slow one has a result only after all its repeats, and its estimate includes them.
    if (!progress || progress.hasStarted) return true

    progress.hasStarted = this.#needs.elapsedSeconds() + progress.test.seconds <= this.#endSeconds
    if (!progress.hasStarted) this.notStarted.add(progress.test)
    return progress.hasStarted
  }

  onResult(result: JobResult): void {
    const progress = this.#progressByJob.get(result.job)
    if (!progress) {
      // A simulation has fewer seeds here than as a slow test, so this must not count as a pass of that test.
      this.#record(`${result.job.label} (quick)`, [result], false)
      return
    }

    const { test, jobs, results, hasSkippedJobs } = progress
    results.push(result)
    if (results.length < jobs.length) return

    // A part of a test can show that the test fails, but not that it passes.
    if (test.isPartial && results.every(({ hasPassed }) => hasPassed)) return
    this.#record(test.id, results, hasSkippedJobs)
  }

  #record(test: string, results: readonly JobResult[], hasSkippedJobs: boolean): void {
    const outcome = outcomeOf(results, hasSkippedJobs)
    const seconds = Math.ceil(results.reduce((sum, each) => sum + each.seconds, 0))
    const failures = results.filter(({ hasPassed }) => !hasPassed).map(({ job, output }) => `${job.label}\n${output}`)
    this.#needs.record({ test, outcome, seconds }, failures.join('\n'))
  }
}

function outcomeOf(results: readonly JobResult[], hasSkippedJobs: boolean): TestResult['outcome'] {
  if (results.some(({ hasPassed }) => !hasPassed)) return 'failed'
  if (hasSkippedJobs || neverRun(results).length > 0) return 'skipped'
  return 'passed'
}
