/* Runs test processes a few at a time, and reports failures, skipped tests and the slowest files. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'

const root = resolve(import.meta.dirname, '..')

/** Many tests wait, for example for failure detection or gateway shutdown. With two at once, two cores are idle 40 % of the time. */
export const CONCURRENCY = 3
/** Identifies a hanging test while leaving enough time on a busy machine. */
export const TEST_TIMEOUT_MS = 20 * 60_000

/** One Node.js process. */
export interface Job {
  label: string
  args: string[]
  env?: NodeJS.ProcessEnv
  node?: string
}

export interface JobResult {
  label: string
  hasPassed: boolean
  seconds: number
  output: string
}

/** Starts the jobs in the given order. Prints a line for each, and the output of those that fail. */
export async function runJobs(jobs: readonly Job[]): Promise<JobResult[]> {
  const waiting = [...jobs]
  const results: JobResult[] = []
  const work = async (): Promise<void> => {
    for (let job = waiting.shift(); job; job = waiting.shift()) {
      const result = await runJob(job)
      results.push(result)
      if (!result.hasPassed) console.log(result.output)
      console.log(`${result.hasPassed ? 'ok  ' : 'FAIL'} ${format(result)}`)
    }
  }
  await Promise.all(Array.from({ length: CONCURRENCY }, work))
  return results
}

export async function runJob({ label, args, env, node = process.execPath }: Job): Promise<JobResult> {
  const startedMs = performance.now()
  const directory = mkdtempSync(join(tmpdir(), 'p2p-test-output-'))
  // A pipe would stay open as long as any process that the test has left behind.
  const file = join(directory, 'output')
  const fd = openSync(file, 'a')
  const limit = { timeout: TEST_TIMEOUT_MS + 60_000, killSignal: 'SIGKILL' } as const
  const child = spawn(node, args, { cwd: root, env, stdio: ['ignore', fd, fd], ...limit })
  const [code, signal] = await once(child, 'exit')
  closeSync(fd)
  const output = readFileSync(file, 'utf8') + (signal ? `\nThe process was killed by ${signal}.` : '')
  rmSync(directory, { recursive: true })
  return { label, hasPassed: code === 0, seconds: (performance.now() - startedMs) / 1_000, output }
}

/** Returns the tests that were skipped and passed in no other job, such as a repeat in a sandbox. */
export function neverRun(results: readonly JobResult[]): string[] {
  const titles = (line: RegExp): Set<string> =>
    new Set(results.flatMap(({ output }) => [...output.matchAll(line)].map(([, title = '']) => title)))
  return [...titles(/^ *﹣ (.*) \([\d.]+ms\) #/gm).difference(titles(/^ *✔ (.*) \([\d.]+ms\)$/gm))]
}

export function printSummary(results: readonly JobResult[]): void {
  const files = results.flatMap<Pick<JobResult, 'label' | 'seconds'>>((result) => {
    // The suites of scripts/test-group.ts.
    const suites = [...result.output.matchAll(/^[✔✖] (test\/\S+\.test\.ts) \(([\d.]+)ms\)$/gm)]
    return suites.length === 0 ? result : suites.map(([, label = '', ms]) => ({ label, seconds: Number(ms) / 1_000 }))
  })
  console.log('\nThe ten slowest files:')
  for (const file of files.toSorted((a, b) => b.seconds - a.seconds).slice(0, 10)) console.log(`     ${format(file)}`)
  const passed = results.reduce((sum, { output }) => sum + Number(/^ℹ pass (\d+)$/m.exec(output)?.[1] ?? 0), 0)
  const failed = results.filter(({ hasPassed }) => !hasPassed)
  console.log(
    `\n${passed} tests passed in ${Math.round(process.uptime())} s. ${failed.length} of ${results.length} processes failed.`,
  )
  for (const result of failed) console.log(`FAIL ${format(result)}`)
}

function format({ label, seconds }: Pick<JobResult, 'label' | 'seconds'>): string {
  return `${seconds.toFixed(1).padStart(6)} s  ${label}`
}
