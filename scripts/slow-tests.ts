/* Lists the tests that `npm test` leaves out, with their estimates, the programs that they need and the processes that run them. */
import { readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { needsOf, SCENARIOS } from './fault-scenarios.ts'
import { featureOf } from './features.ts'
import { APPS } from './gallery.ts'
import { PARTS } from './parts.ts'
import { longestFirst } from './shards.ts'
import { readDurations } from './test-durations.ts'
import type { Job } from './test-jobs.ts'
import { CAN_EMULATE, type Platform, PLATFORMS, UNDER_EMULATION } from './test-platforms.ts'
import { fileJob, slowFiles } from './test-tiers.ts'

const root = resolve(import.meta.dirname, '..')

const DEFAULT_SECONDS = { unit: 15, file: 30, scenario: 180 }

/** A fault scenario, or a file with its repeats on other platforms. They run together, because each may skip tests that only another can run. */
export interface SlowTest {
  /** The file, or the name of a scenario. */
  id: string
  feature: string
  /** The estimate for all its processes together. */
  seconds: number
  /** False if the test is newer than the durations, so that its estimate is a default. */
  isMeasured: boolean
  file: string
  scenario?: string
  platforms: readonly Platform[]
  /** Set if only the repeats run, as for a file that `npm test` covers. */
  isOnlyRepeated?: boolean
  /** Set if the command asks for the file without its repeats, or for the repeats without the file. */
  isPartial?: boolean
}

type Definition = Pick<SlowTest, 'id' | 'file' | 'scenario' | 'platforms' | 'isOnlyRepeated'>

/** Lists the longest tests first, because starting those last would leave processors idle. */
export function slowTests(): SlowTest[] {
  const durations = readDurations()
  const scenarios = SCENARIOS.map(({ name, file }): Definition => ({ id: name, file, scenario: name, platforms: [] }))

  const tests = [...fileDefinitions(), ...scenarios].map((definition) => {
    const { id, file } = definition
    const feature = featureOf(file)
    if (feature === undefined)
      throw new Error(
        `${file} belongs to no feature. Move it to test/TIER/FEATURE/, where FEATURE is a folder of src/.`,
      )

    const seconds = durations.get(id) ?? defaultSeconds(definition)
    return { ...definition, feature, seconds, isMeasured: durations.has(id) }
  })
  return tests.sort(longestFirst)
}

function fileDefinitions(): Definition[] {
  const slow = new Set([...slowFiles(), ...UNDER_EMULATION])
  const repeated = new Set(PLATFORMS.flatMap(({ files }) => files))

  return [...slow.union(repeated)].map((file) => {
    const platforms = PLATFORMS.filter(({ files }) => files.includes(file))
    return { id: file, file, platforms, isOnlyRepeated: !slow.has(file) }
  })
}

function defaultSeconds({ file, scenario, platforms, isOnlyRepeated }: Definition): number {
  if (scenario !== undefined) return DEFAULT_SECONDS.scenario

  const once = /^test\/(unit|cluster)\//.test(file) ? DEFAULT_SECONDS.unit : DEFAULT_SECONDS.file
  const runs = isOnlyRepeated ? platforms.length : platforms.length + 1
  return once * runs
}

export function labelOf({ file, scenario }: SlowTest): string {
  return scenario === undefined ? file : `${file}: ${scenario}`
}

/** Returns the names of the parts that a test is known to need. */
export function partsOf({ file, scenario, platforms }: SlowTest): string[] {
  if (scenario !== undefined) return needsOf(scenario)
  const source = readFileSync(join(root, file), 'utf8')
  const named = PARTS.map(({ name }) => name).filter(
    // Only scenarios run the gallery's applications, whose names also occur as ordinary strings.
    (name) => source.includes('isLeftOut') && source.includes(`'${name}'`) && !APPS.some(([app]) => app === name),
  )
  return [...named, ...platforms.flatMap(({ part }) => part ?? [])]
}

/** @param skip is called for each process that this machine cannot run */
export function jobsOf(test: SlowTest, env: NodeJS.ProcessEnv, skip: (what: string) => void): Job[] {
  const { file, scenario, platforms, isOnlyRepeated } = test
  if (scenario !== undefined)
    return [
      { ...fileJob(file, env, `--test-name-pattern=^${scenario}:`), label: labelOf(test), exclusiveKey: undefined },
    ]
  if (UNDER_EMULATION.includes(file) && !CAN_EMULATE) {
    skip(`${file} (emulation needs root on Debian for x64)`)
    return []
  }
  const leftOut = env['P2P_TEST_LEFT_OUT']?.split(',') ?? []
  const repeats = platforms.flatMap((platform): Job[] => {
    const isMissing = platform.part !== undefined && leftOut.includes(platform.part)
    const nodes = isMissing ? [] : (platform.nodes?.() ?? [{ path: process.execPath }])
    if (nodes.length === 0) skip(`tests ${platform.label} (not available here)`)
    return nodes.map(({ version = '', path }) => ({
      ...fileJob(file, platform.adapt?.(env) ?? env),
      label: `${file} ${platform.label} ${version}`.trim(),
      node: path,
    }))
  })
  return isOnlyRepeated ? repeats : [fileJob(file, env), ...repeats]
}
