/* Follows the slow tests of one run: decides whether there is still time for a test, and combines the results of its processes. */
import type { SlowTest } from './slow-tests.ts'
import { type Job, type JobResult, neverRun, type RunHooks } from './test-jobs.ts'
import type { TestResult } from './test-results.ts'

/** Both count from the start of the run. No test is interrupted, because it would leave processes and mounts behind. */
export interface TimeLimits {
  /** A test starts only if it is expected to end by then. */
  endSeconds: number
  /** From then on, only tests of the core start. */
  coreOnlySeconds: number
}

export type Measurement = Pick<TestResult, 'outcome' | 'seconds' | 'retries'>

export interface SlowRunNeeds {
  elapsedSeconds(): number
  /** Called when a process of a test has failed or the last one has ended, and again after each retry. */
  record(test: SlowTest, measurement: Measurement): void
}

interface Progress {
  test: SlowTest
  jobs: readonly Job[]
  /** This machine cannot run some of the test's processes. */
  hasSkippedJobs: boolean
  hasStarted: boolean
  results: Map<Job, JobResult>
  retries: number
}

export class SlowRun implements RunHooks {
  /** The tests for which there was no time. */
  readonly notStarted = new Set<SlowTest>()
  readonly #progressByJob = new Map<Job, Progress>()
  readonly #needs: SlowRunNeeds
  readonly #limits: TimeLimits

  constructor(needs: SlowRunNeeds, limits: TimeLimits) {
    this.#needs = needs
    this.#limits = limits
  }

  get jobs(): Job[] {
    return [...this.#progressByJob.keys()]
  }

  add(test: SlowTest, jobs: readonly Job[], hasSkippedJobs: boolean): void {
    const progress: Progress = { test, jobs, hasSkippedJobs, hasStarted: false, results: new Map(), retries: 0 }
    for (const job of jobs) this.#progressByJob.set(job, progress)
  }

  mayStart(job: Job): boolean {
    const progress = this.#progressByJob.get(job)
    // Quick tests always run.
    if (!progress) return true

    const { test } = progress
    const nowSeconds = this.#needs.elapsedSeconds()
    const endsInTime = nowSeconds + test.seconds <= this.#limits.endSeconds
    const isRetry = progress.results.has(job)
    if (isRetry) return endsInTime
    // A test has a result only after all its repeats, and its estimate includes them.
    if (progress.hasStarted) return true

    progress.hasStarted = endsInTime && (test.isCore || nowSeconds < this.#limits.coreOnlySeconds)
    if (!progress.hasStarted) this.notStarted.add(test)
    return progress.hasStarted
  }

  onResult(result: JobResult): void {
    const progress = this.#progressByJob.get(result.job)
    if (!progress) return

    if (progress.results.has(result.job)) progress.retries++
    progress.results.set(result.job, result)

    const results = [...progress.results.values()]
    const outcome = outcomeOf(results, progress.hasSkippedJobs)
    // A part of a test can show that the test fails, but not that it passes.
    const isComplete = !progress.test.isPartial && results.length === progress.jobs.length
    if (!isComplete && outcome !== 'failed') return

    const seconds = Math.ceil(results.reduce((sum, each) => sum + each.seconds, 0))
    this.#needs.record(progress.test, { outcome, seconds, retries: progress.retries })
  }
}

function outcomeOf(results: readonly JobResult[], hasSkippedJobs: boolean): TestResult['outcome'] {
  if (results.some(({ hasPassed }) => !hasPassed)) return 'failed'
  if (hasSkippedJobs || neverRun(results).length > 0) return 'skipped'
  return 'passed'
}
