/* Lists the tests that `npm test` leaves out, with their estimates, the programs that they need and the processes that run them. */
import { readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { type Candidate, failedFirst } from './choose-tests.ts'
import { needsOf, SCENARIOS } from './fault-scenarios.ts'
import { featureOf } from './features.ts'
import { APPS } from './gallery.ts'
import { PARTS } from './parts.ts'
import type { Job } from './test-jobs.ts'
import { CAN_EMULATE, type Platform, PLATFORMS, UNDER_EMULATION } from './test-platforms.ts'
import { readCommittedResults } from './test-results.ts'
import { fileJob, isDataTest, slowFiles } from './test-tiers.ts'

const root = resolve(import.meta.dirname, '..')

/** The data tests of every CI run. Keep them short: the changed features get as much time again. */
export const CORE = [
  // Backup and restore
  'test/e2e/backups/ca-backup.test.ts',
  'test/e2e/backups/restic-streams.test.ts',
  'test/e2e/backups/restore-guide.test.ts',
  'test/e2e/backups/service-backups.test.ts',
  'test/e2e/deploy/disaster-recovery.test.ts',
  'test/unit/backups/coordinator/lost-machines.test.ts',
  'test/unit/backups/coordinator/restores.test.ts',
  // Continuous backups
  'test/e2e/backups/postgres-log.test.ts',
  'test/faults/backups/continuous-backups.test.ts',
  // The coordinators' data
  'test/e2e/node/coordinators.test.ts',
  'test/e2e/storage/etcd-restore.test.ts',
  'test/e2e/storage/vault-crash.test.ts',
  'test/faults/storage/linearizability.test.ts',
  'restore',
  // Databases
  'test/e2e/databases/database-scripts.test.ts',
  'test/unit/databases/replication/simulation.test.ts',
  'copies-failover',
  'managed-postgres',
  'managed-redis',
  // Data that moves, or that an earlier release has stored
  'test/e2e/data/data-transfers.test.ts',
  'test/e2e/machines/reinstalled-machine.test.ts',
  'test/e2e/upgrades/previous-release.test.ts',
  'test/unit/deploy/coordinator/volumes.test.ts',
]

const DEFAULT_SECONDS = { unit: 15, file: 30, scenario: 180 }

/** A fault scenario, or a file with its repeats on other platforms. They run together, because each may skip tests that only another can run. */
export interface SlowTest extends Candidate {
  file: string
  scenario?: string
  platforms: readonly Platform[]
  /** Set if only the repeats run, as for a file that `npm test` covers. */
  isOnlyRepeated?: boolean
  /** Set if the command asks for the file without its repeats, or for the repeats without the file. */
  isPartial?: boolean
}

type Definition = Pick<SlowTest, 'id' | 'file' | 'scenario' | 'platforms' | 'isOnlyRepeated'>

/**
 * Lists failed tests first, and then the longest, because starting those last would leave processors idle. The estimates and last results are
 * the committed ones, so a commit always gets the same choice and the same shards.
 */
export function slowTests(): SlowTest[] {
  const results = readCommittedResults()
  const scenarios = SCENARIOS.map(({ name, file }): Definition => ({ id: name, file, scenario: name, platforms: [] }))

  const tests = [...fileDefinitions(), ...scenarios].map((definition) => {
    const { id, file } = definition
    const feature = featureOf(file)
    if (feature === undefined)
      throw new Error(
        `${file} belongs to no feature. Move it to test/TIER/FEATURE/, where FEATURE is a folder of src/.`,
      )

    const lastResult = results.get(id)
    const seconds = lastResult?.estimate ?? lastResult?.seconds ?? defaultSeconds(definition)
    return { ...definition, feature, isCore: CORE.includes(id), isData: isDataTest(file), seconds, lastResult }
  })
  return tests.sort((a, b) => failedFirst(a, b) || b.seconds - a.seconds)
}

function fileDefinitions(): Definition[] {
  const slow = new Set([...slowFiles(), ...UNDER_EMULATION])
  const repeated = new Set(PLATFORMS.flatMap(({ files }) => files))

  return [...slow.union(repeated)].flatMap((file): Definition[] => {
    const platforms = PLATFORMS.filter(({ files }) => files.includes(file))
    if (!CORE.includes(file) || platforms.length === 0)
      return [{ id: file, file, platforms, isOnlyRepeated: !slow.has(file) }]

    // The file runs every time, so its repeats can take their turn without it.
    return [
      { id: file, file, platforms: [] },
      { id: `${file} repeats`, file, platforms, isOnlyRepeated: true },
    ]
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
