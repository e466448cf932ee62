/* Runs the generated tests again and again with fresh seeds, to find what the fixed seed of the other tiers misses. */
import { randomInt } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { plural } from '../src/base/text/plural.ts'
import { ALL_SCENARIOS, needsOf, VARIANTS } from './fault-scenarios.ts'
import { installMissing, PARTS } from './parts.ts'
import { CONCURRENCY, runJob } from './test-jobs.ts'
import { fileJob, filesOf } from './test-tiers.ts'

const root = resolve(import.meta.dirname, '..')
const SEED_FILE = join(root, 'test/support/seed.ts')
const SEED_MAX = 999_999_999

/** A file, or one of its fault scenarios. Each scenario needs its own process. */
interface Target {
  file: string
  scenario?: string
}

/** Returns the test files that depend on the shared seed or have variants, starting with those that run in one process. */
export function generatedFiles(): string[] {
  const files = new Set(filesOf(['test/unit/**/*.test.ts', 'test/cluster/**/*.test.ts', 'test/**/*.test.ts']))
  return [...files].filter((file) => targetsIn(file).length > 0)
}

function targetsIn(file: string): Target[] {
  const isGenerated = importsSeed(join(root, file))
  const scenarios = ALL_SCENARIOS.filter((each) => each.file === file)
  if (scenarios.length === 0) return isGenerated ? [{ file }] : []

  return scenarios.filter(({ name }) => isGenerated || name in VARIANTS).map(({ name }) => ({ file, scenario: name }))
}

/** Installs what only a variant needs. @returns false if that is not possible */
function prepareTarget({ scenario }: Target): boolean {
  if (scenario === undefined || !(scenario in VARIANTS)) return true

  const [leftOut] = installMissing(PARTS.filter(({ name }) => needsOf(scenario).includes(name)))
  if (leftOut) console.error(`SKIPPED: ${scenario} (${leftOut.name} is not available here)`)
  return leftOut === undefined
}

function replayCommand({ file, scenario }: Target): string {
  if (scenario === undefined) return `npm test -- ${file}`

  const command = `npm run test:faults -- ${scenario}`
  return scenario in VARIANTS ? `P2P_TEST_SCENARIOS=all ${command}` : command
}

function importsSeed(file: string): boolean {
  const reached = new Set([file])
  for (const each of reached) {
    for (const [, path = ''] of readFileSync(each, 'utf8').matchAll(
      /^(?:import (?!type )|}).*from '(\.[^']+\.ts)'$/gm,
    )) {
      const imported = resolve(dirname(each), path)
      if (imported.startsWith(join(root, 'test')) && existsSync(imported)) reached.add(imported)
    }
  }
  return reached.has(SEED_FILE)
}

/** Returns the variables of this run that change what tests generate or run on, as `NAME=VALUE`. */
export function inputSettings(): string[] {
  const pattern =
    /^P2P_(TEST_(SEED|RUNS|ROUNDS|ENGINE|BREAKAGES|CATALOGUE|EVENTS|INCIDENTS|KILLS|MEGABYTES|TUNNELLED)|SIMULATION_\w+|GATEWAY_SEEDS)$/
  return Object.entries(process.env)
    .filter(([name]) => pattern.test(name))
    .map(([name, value]) => `${name}=${value}`)
}

/**
 * Always starts the file or scenario that has had the least time so far, so cheap ones run often. Runs that have started are allowed to finish.
 * @returns whether every run passed
 */
export async function explore(
  files: readonly string[],
  { minutes, env }: { minutes: number; env: NodeJS.ProcessEnv },
): Promise<boolean> {
  const targets = files.flatMap(targetsIn).filter(prepareTarget)
  const endMs = performance.now() + minutes * 60_000
  const all = targets.map((target) => ({ ...target, seconds: 0, runs: 0, replays: [] as string[] }))
  const idle = [...all]
  const work = async (): Promise<void> => {
    while (performance.now() < endMs) {
      const next = idle.sort((a, b) => a.seconds - b.seconds).shift()
      if (!next) return
      const seed = randomInt(2, SEED_MAX)
      const flags = next.scenario === undefined ? [] : [`--test-name-pattern=^${next.scenario}:`]
      const job = fileJob(next.file, { ...env, P2P_TEST_SEED: `${seed}` }, ...flags)
      const { hasPassed, seconds, output } = await runJob(job)
      next.seconds += seconds
      next.runs++
      idle.push(next)
      if (hasPassed) continue
      const replay = [...inputSettings(), `P2P_TEST_SEED=${seed}`, replayCommand(next)].join(' ')
      if (next.replays.push(replay) === 1) console.log(output)
      console.log(`FAIL ${replay}`)
    }
  }
  console.log(`Running ${plural(files.length, 'test file')} with fresh seeds for ${plural(minutes, 'minute')}`)
  await Promise.all(Array.from({ length: CONCURRENCY }, work))

  console.log('\n  Runs  Failed  Seconds')
  for (const { file, scenario: name = file, runs, replays, seconds } of all)
    console.log(`${`${runs}`.padStart(6)}${`${replays.length}`.padStart(8)}${seconds.toFixed(0).padStart(9)}  ${name}`)
  const missed = all.filter(({ runs }) => runs === 0).length
  if (missed > 0) console.log(`\nThe time ran out before ${plural(missed, 'test')} had run. Raise --minutes.`)
  const replays = all.flatMap((each) => each.replays)
  console.log(replays.length === 0 ? '\nNo run failed.' : `\nTo replay the failures:\n${replays.join('\n')}`)
  return replays.length === 0
}
