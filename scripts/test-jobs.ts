/* Runs test processes a few at a time, retries those that fail, and reports failures, flaky and skipped tests and the slowest files. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, closeSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs'
import { cpus, tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { CRASH_FILE_VARIABLE } from '../src/platform/os/report-crash.ts'
import { SHARED_NETWORK } from '../test/support/shared-network.ts'
import { createCrashFile, takeUnexpectedCrashes } from './crash-file.ts'
import { FAILURE_LINES_MIN, failureExcerpt } from './failure-excerpt.ts'

const root = resolve(import.meta.dirname, '..')

/** Many tests wait, for example for failure detection or gateway shutdown. With two at once, two cores are idle 40 % of the time. */
export const CONCURRENCY = 3
/** More processes start, up to this limit, while those that run leave the CPU idle. A higher limit would starve them once they all get busy. */
export const CONCURRENCY_MAX = 4
const IDLE_CORES_MIN = 0.5
const IDLE_INTERVAL_MS = 2_000
const FOLLOW_INTERVAL_MS = 200
/** Identifies a hanging test while leaving enough time on a busy machine. */
export const TEST_TIMEOUT_MS = 30 * 60_000
/** More failed processes than this are no coincidence, so none is retried. */
export const RETRIES_MAX = 5
/** The failed processes share this many lines of the summary, because CI shows only about the last 70 of its log. */
const EXCERPT_LINES_MAX = 40

/** One Node.js process. */
export interface Job {
  label: string
  args: string[]
  env?: NodeJS.ProcessEnv
  node?: string
  /** Set if its arguments have another timeout than the usual one. */
  timeoutMs?: number | undefined
  /** Jobs with the same key do not overlap. A file that is repeated on another platform may use the same ports and paths. */
  exclusiveKey?: string | undefined
  /** Set for quick tests that start no node and guard no data. Any other failure may be one that a user would meet. */
  mayRetry?: boolean
  /** By default, the output is printed only after a failure. */
  showOutput?: 'live' | 'at the end'
}

export interface JobResult {
  job: Job
  hasPassed: boolean
  /** It failed at first, and passed when it ran alone. */
  isFlaky?: boolean
  /** A process of P2P Core crashed. That is never the test's fault, so it is not retried. */
  hasCrashed?: boolean
  seconds: number
  output: string
}

export interface RunHooks {
  /** Asked when it is the job's turn. If the answer is no, the job is dropped. */
  mayStart?(job: Job): boolean
  /** Also called for retries. */
  onResult?(result: JobResult): void
}

/** Calls `onIdle` after each interval in which the CPU had time to spare. @returns a function that stops watching */
function watchIdleCpu(onIdle: () => void): () => void {
  const idleMs = (): number => cpus().reduce((sum, { times }) => sum + times.idle, 0)
  let lastMs = idleMs()
  const timer = setInterval(() => {
    const beforeMs = lastMs
    lastMs = idleMs()
    if (lastMs - beforeMs >= IDLE_CORES_MIN * IDLE_INTERVAL_MS) onIdle()
  }, IDLE_INTERVAL_MS)
  return () => clearInterval(timer)
}

/** Starts the jobs in the given order. Prints a line for each, and the output of those that fail. */
export async function runJobs(
  jobs: readonly Job[],
  hooks: RunHooks = {},
  needs = { runJob, watchIdleCpu },
): Promise<JobResult[]> {
  const waiting = new Set(jobs)
  const running = new Set<Job>()
  const results: JobResult[] = []
  const finished = Promise.withResolvers<JobResult[]>()
  const isBlocked = ({ exclusiveKey: key }: Job): boolean =>
    key !== undefined && [...running].some(({ exclusiveKey }) => exclusiveKey === key)
  const run = async (job: Job): Promise<void> => {
    waiting.delete(job)
    if (hooks.mayStart?.(job) === false) return

    running.add(job)
    const result = await needs.runJob(job)
    running.delete(job)
    results.push(result)
    hooks.onResult?.(result)

    const printsOutput = job.showOutput ? job.showOutput === 'at the end' : !result.hasPassed
    if (printsOutput) console.log(result.output)
    printResult(result)
    fill(CONCURRENCY)
  }
  const fill = (limit: number): void => {
    for (const job of waiting) if (running.size < limit && !isBlocked(job)) run(job).catch(finished.reject)
    if (running.size === 0) finished.resolve(results)
  }
  const stopWatching = needs.watchIdleCpu(() => fill(Math.min(running.size + 1, CONCURRENCY_MAX)))
  fill(CONCURRENCY)
  return finished.promise.finally(stopWatching)
}

/**
 * Runs each failed job that allows it once more, alone. Stops at the first that fails again, because the run has then failed.
 * @returns the results, with each retry in the place of its first attempt
 */
export async function retryFailed(results: readonly JobResult[], hooks: RunHooks = {}): Promise<readonly JobResult[]> {
  const failed = results.filter(({ job, hasPassed, hasCrashed }) => !hasPassed && !hasCrashed && job.mayRetry)
  if (failed.length > RETRIES_MAX) {
    console.log(`\nNot retrying: ${failed.length} processes failed, and the limit is ${RETRIES_MAX}.`)
    return results
  }
  const retries = new Map<JobResult, JobResult>()
  for (const first of failed) {
    console.log(`\nRetrying alone: ${first.job.label}`)
    const second = await runJob(first.job)
    const result = { ...second, isFlaky: second.hasPassed }
    retries.set(first, result)
    hooks.onResult?.(result)
    console.log(result.isFlaky ? `It passed. The first attempt had failed with:\n${first.output}` : second.output)
    printResult(result)
    if (!second.hasPassed) break
  }
  for (const { job } of failed.slice(retries.size)) console.log(`Not retried: ${job.label}`)
  return results.map((result) => retries.get(result) ?? result)
}

export async function runJob(job: Job): Promise<JobResult> {
  const { args, node = process.execPath } = job
  const crashFile = createCrashFile()
  const env = { ...(job.env ?? process.env), ...SHARED_NETWORK, [CRASH_FILE_VARIABLE]: crashFile }

  const startedMs = performance.now()
  const directory = mkdtempSync(join(tmpdir(), 'p2p-test-output-'))
  // A pipe would stay open as long as any process that the test has left behind.
  const file = join(directory, 'output')
  const fd = openSync(file, 'a')
  const limit = { timeout: (job.timeoutMs ?? TEST_TIMEOUT_MS) + 60_000, killSignal: 'SIGKILL' } as const
  const child = spawn(node, args, { cwd: root, env, stdio: ['ignore', fd, fd], ...limit })
  const stopFollowing = job.showOutput === 'live' ? followOutput(file) : undefined
  const [code, signal] = await once(child, 'exit')
  closeSync(fd)
  const seconds = (performance.now() - startedMs) / 1_000

  const crashes = takeUnexpectedCrashes(crashFile)
  for (const crash of crashes) appendFileSync(file, `\nCRASH in ${crash}\n`)
  if (signal) appendFileSync(file, `\nThe process was killed by ${signal}.\n`)
  // A test that calls process.exit(0), or a filter that matches nothing, also ends with exit code 0.
  const isIncomplete =
    code === 0 && args.includes('--test-reporter=spec') && !hasFinishedTests(readFileSync(file, 'utf8'))
  if (isIncomplete) appendFileSync(file, '\nThe process ran no test, or exited before its tests had finished.\n')
  stopFollowing?.()

  const output = readFileSync(file, 'utf8')
  rmSync(directory, { recursive: true })
  const hasCrashed = crashes.length > 0
  return { job, hasPassed: code === 0 && !isIncomplete && !hasCrashed, hasCrashed, seconds, output }
}

/** Whether the reporter has printed its summary, after at least one test or suite that passed or was skipped. */
function hasFinishedTests(output: string): boolean {
  return /^ℹ fail 0$/m.test(output) && /^ℹ pass [1-9]|^ *﹣ /m.test(output)
}

/** Prints a file as it grows. @returns a function that prints the rest and stops */
function followOutput(file: string): () => void {
  const fd = openSync(file, 'r')
  // Each read continues where the last one ended.
  const printNewOutput = (): void => void process.stdout.write(readFileSync(fd))
  const timer = setInterval(printNewOutput, FOLLOW_INTERVAL_MS)
  return () => {
    clearInterval(timer)
    printNewOutput()
    closeSync(fd)
  }
}

/** Returns the tests that were skipped and passed in no other job, such as a repeat in a sandbox. */
export function neverRun(results: readonly Pick<JobResult, 'output'>[]): string[] {
  const skipped = new Set<string>()
  const passed = new Set<string>()
  for (const { output } of results) {
    const titles = (line: RegExp): Set<string> => new Set([...output.matchAll(line)].map(([, title = '']) => title))
    const skippedHere = titles(/^ *﹣ (.*) \([\d.]+ms\) #/gm)
    // Within one job, a title that both passed and was skipped belongs to two tests.
    const passedHere = titles(/^ *✔ (.*) \([\d.]+ms\)$/gm).difference(skippedHere)

    for (const title of skippedHere) skipped.add(title)
    for (const title of passedHere) passed.add(title)
  }
  return [...skipped.difference(passed)]
}

export function printSummary(results: readonly JobResult[]): void {
  const files = results.flatMap(({ job, seconds, output }) => {
    // The suites of scripts/test-group.ts.
    const suites = [...output.matchAll(/^[✔✖] (test\/\S+\.test\.ts) \(([\d.]+)ms\)$/gm)]
    if (suites.length === 0) return { label: job.label, seconds }
    return suites.map(([, label = '', ms]) => ({ label, seconds: Number(ms) / 1_000 }))
  })
  if (files.length > 10) {
    console.log('\nThe ten slowest files:')
    for (const { label, seconds } of files.toSorted((a, b) => b.seconds - a.seconds).slice(0, 10))
      printLine('', seconds, label)
  }

  const passed = results.reduce((sum, { output }) => sum + Number(/^ℹ pass (\d+)$/m.exec(output)?.[1] ?? 0), 0)
  const failed = results.filter(({ hasPassed }) => !hasPassed)
  const flaky = results.filter(({ isFlaky }) => isFlaky)
  console.log(
    `\n${passed} tests passed in ${Math.round(process.uptime())} s. ${failed.length} of ${results.length} processes failed, ${flaky.length} flaky.`,
  )
  for (const result of flaky) printResult(result)

  const linesMax = Math.max(FAILURE_LINES_MIN, Math.floor(EXCERPT_LINES_MAX / failed.length))
  for (const result of failed) {
    printResult(result)
    for (const line of failureExcerpt(result.output, linesMax)) console.log(`    ${line}`)
  }
}

function printResult(result: JobResult): void {
  printLine(outcomeText(result), result.seconds, result.job.label)
}

function outcomeText({ hasPassed, hasCrashed, isFlaky }: JobResult): string {
  if (hasCrashed) return 'CRASH'
  if (isFlaky) return 'FLAKY'
  return hasPassed ? 'ok' : 'FAIL'
}

function printLine(outcome: string, seconds: number, label: string): void {
  console.log(`${outcome.padEnd(5)} ${seconds.toFixed(1).padStart(6)} s  ${label}`)
}
