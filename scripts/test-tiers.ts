/* Decides which test files each tier runs, in which processes and in which order. */
import { globSync, readFileSync, statSync } from 'node:fs'
import { delimiter, join, resolve } from 'node:path'
import { isOnServer, SCENARIOS, type Scenario } from './fault-scenarios.ts'
import { SANDBOX } from './parts.ts'
import { inSample } from './sample.ts'
import { type Job, TEST_TIMEOUT_MS } from './test-jobs.ts'

const root = resolve(import.meta.dirname, '..')

export const TEST_FLAGS = ['--conditions=source', `--test-timeout=${TEST_TIMEOUT_MS}`]

const QUICK = [
  'test/e2e/node/main-job.test.ts',
  'test/cluster/**/*.test.ts',
  'test/*.test.ts',
  'test/unit/**/*.test.ts',
]

/** Files in the directories above that `npm test` leaves out. */
const ONLY_IN_FULL = [
  // Each of these takes more than 5 s of CPU time.
  'test/cluster/*/{membership,membership-bench,two-years}.test.ts',
  'test/unit/bundles/{store/patches,archive/{redeploy,spare-folders}}.test.ts',
  'test/unit/{deploy/coordinator/{data-copies,generated-operations,moves},machines/machine-loss,data/directories/{archive,read-archive}}.test.ts',
  'test/unit/databases/replication/simulation.test.ts',
  'test/unit/telemetry/{logs/log-store,metrics/metric-store}.test.ts',
  'test/unit/{api/users/sign-ins,transport/streams/relay}.test.ts',
  // These need programs that `npm test` does not install.
  'test/unit/machines/{sandbox-check,system-service/systemd-unit}.test.ts',
  'test/unit/upgrades/node-libraries.test.ts',
]

/** The number of seeds that a simulation runs in `npm test`. The full tier runs the file again, with all its seeds. */
const FEW_SEEDS: Record<string, number> = {
  'test/cluster/network/random-faults.test.ts': 2,
  'test/cluster/deploy/singletons.test.ts': 2,
  'test/unit/deploy/coordinator/projects.test.ts': 3,
  'test/unit/deploy/plan/simulation.test.ts': 100,
}

/** Files that guard against losing data, with their approximate durations in seconds. They run in every sample, in a sandbox, and without a retry. */
const DATA_FILES: Record<string, number> = {
  'test/e2e/backups/ca-backup.test.ts': 85,
  'test/e2e/node/coordinators.test.ts': 130,
  'test/e2e/data/data-transfers.test.ts': 15,
  'test/e2e/databases/database-containers.test.ts': 95,
  'test/e2e/databases/database-engines.test.ts': 70,
  'test/e2e/databases/database-scripts.test.ts': 20,
  'test/e2e/deploy/disaster-recovery.test.ts': 225,
  'test/e2e/backups/postgres-log.test.ts': 20,
  'test/e2e/backups/postgres-timelines.test.ts': 150,
  'test/e2e/machines/reinstalled-machine.test.ts': 80,
  'test/e2e/backups/restic-streams.test.ts': 25,
  'test/e2e/backups/restore-guide.test.ts': 25,
  'test/e2e/backups/service-backups.test.ts': 250,
  'test/e2e/backups/undo-migration.test.ts': 120,
  'test/e2e/storage/vault-crash.test.ts': 15,
  'test/e2e/storage/etcd-restore.test.ts': 10,
  'test/faults/backups/continuous-backups.test.ts': 400,
  'test/faults/backups/continuous-copies.test.ts': 200,
  'test/faults/storage/linearizability.test.ts': 70,
}

/** The same holds for these unit tests and simulations, but they start no services and need no sandbox. */
const DATA_UNITS = /^test\/unit\/(backups|data|databases|deploy|machines|pushes|storage|upgrades)\//

/** Files of the full tier that are sampled, with their approximate durations. */
const SLOW_FILES: Record<string, { shard: number; seconds: number }> = {
  'test/e2e/api/access-walk.test.ts': { shard: 6, seconds: 170 },
  'test/e2e/pki/acme.test.ts': { shard: 3, seconds: 85 },
  'test/e2e/api/api-pages.test.ts': { shard: 5, seconds: 80 },
  'test/e2e/bench/bench-gateway.test.ts': { shard: 1, seconds: 20 },
  'test/e2e/bench/bench-logs.test.ts': { shard: 1, seconds: 20 },
  'test/e2e/bench/bench-membership.test.ts': { shard: 1, seconds: 20 },
  'test/e2e/bench/bench-page.test.ts': { shard: 5, seconds: 20 },
  'test/e2e/bench/bench-relay.test.ts': { shard: 1, seconds: 20 },
  'test/e2e/bench/bench-revocation.test.ts': { shard: 3, seconds: 20 },
  'test/e2e/bench/bench-rpc.test.ts': { shard: 2, seconds: 20 },
  'test/e2e/bench/bench-services.test.ts': { shard: 2, seconds: 20 },
  'test/e2e/builds/builds.test.ts': { shard: 4, seconds: 90 },
  'test/e2e/project-file/compose-differential.test.ts': { shard: 4, seconds: 125 },
  'test/e2e/dashboard/dashboard.test.ts': { shard: 1, seconds: 620 },
  'test/e2e/gateway/gateway-restart.test.ts': { shard: 2, seconds: 80 },
  'test/e2e/builds/image-builds.test.ts': { shard: 4, seconds: 110 },
  'test/e2e/gateway/link-differential.test.ts': { shard: 3, seconds: 110 },
  'test/e2e/machines/machine-reboot.test.ts': { shard: 6, seconds: 240 },
  'test/e2e/machines/machine-replace.test.ts': { shard: 3, seconds: 220 },
  'test/e2e/machines/machine-restore.test.ts': { shard: 5, seconds: 380 },
  'test/e2e/api/member-walk.test.ts': { shard: 4, seconds: 150 },
  'test/e2e/network/membership-networks.test.ts': { shard: 2, seconds: 75 },
  'test/e2e/service/node-restarts.test.ts': { shard: 2, seconds: 170 },
  'test/e2e/cli/packages.test.ts': { shard: 2, seconds: 230 },
  'test/e2e/pushes/preview-walk.test.ts': { shard: 2, seconds: 100 },
  'test/e2e/pushes/push-histories.test.ts': { shard: 5, seconds: 220 },
  'test/e2e/pushes/repositories.test.ts': { shard: 6, seconds: 180 },
  'test/e2e/machines/setup.test.ts': { shard: 3, seconds: 280 },
  'test/e2e/machines/systemd-service.test.ts': { shard: 6, seconds: 100 },
  'test/faults/telemetry/problems.test.ts': { shard: 4, seconds: 230 },
}

/** Marks of a unit test that changes or measures its whole process, and therefore gets its own. */
const NEEDS_OWN_PROCESS =
  /process\.(env\b[^\n]*[^=!]=[^=>]|argv|chdir|on\(|once\(|exitCode|getActiveResources|memoryUsage|umask|std)|delete process|createRequire|defineProperty\(process|globalThis|\bgc\b|WeakRef|node:v8|async_hooks|monitorEventLoop|mock\.(module|timers)|syncBuiltin|registerHooks|setDefault|contract\/peers|e2e\/support/
const GROUP_FILES_MAX = 16

export function filesOf(patterns: readonly string[]): string[] {
  return patterns.flatMap((pattern) =>
    globSync(pattern, { cwd: root })
      .map((file) => file.replaceAll('\\', '/'))
      .sort(),
  )
}

export function quickFiles(): string[] {
  const excluded = filesOf(ONLY_IN_FULL)
  return filesOf(QUICK).filter((file) => !excluded.includes(file))
}

/** Returns every file that `npm test` does not run in full, except for the fault scenarios. @param sample keeps only its shard of the slow files */
export function fullFiles(sample?: number): string[] {
  const covered = new Set([
    ...quickFiles(),
    ...SCENARIOS.map(({ file }) => file),
    ...Object.keys({ ...DATA_FILES, ...SLOW_FILES }),
  ])
  const slow = Object.entries(SLOW_FILES).map(([file, { shard }]) => ({ file, shard }))
  return [
    ...Object.keys(DATA_FILES),
    ...(sample === undefined ? slow : inSample(slow, sample)).map(({ file }) => file),
    ...filesOf(['test/**/*.test.ts']).filter((file) => !covered.has(file) || file in FEW_SEEDS),
  ]
}

export function quickJobs(env: NodeJS.ProcessEnv): Job[] {
  const files = quickFiles()
  const canShare = (file: string): boolean =>
    file.startsWith('test/unit/') &&
    !(file in FEW_SEEDS) &&
    !NEEDS_OWN_PROCESS.test(readFileSync(join(root, file), 'utf8'))
  const alone = files
    .filter((file) => !canShare(file))
    .map((file) => fileJob(file, file in FEW_SEEDS ? { P2P_SIMULATION_SEEDS: `${FEW_SEEDS[file]}`, ...env } : env))
  // Files of one layer import mostly the same modules.
  const groups = [...Map.groupBy(files.filter(canShare), (file) => file.split('/')[2])].flatMap(([layer, members]) => {
    const count = Math.ceil(members.length / GROUP_FILES_MAX)
    return Array.from({ length: count }, (_, index): Job => {
      const group = members.filter((_, position) => position % count === index)
      const label = `test/unit/${layer}${count > 1 ? ` (${index + 1} of ${count})` : ''}`
      const args = [...TEST_FLAGS, '--test-reporter=spec', 'scripts/test-group.ts', ...group]
      return { label, args, env, isDeterministic: group.some((file) => DATA_UNITS.test(file)) }
    })
  })
  // The longest jobs start first, so that no core is idle at the end.
  const isShort = ({ label }: Job): boolean => label.startsWith('test/unit/')
  const checks = { label: 'static checks', args: ['scripts/check.ts'], isDeterministic: true }
  return [checks, ...alone.filter((job) => !isShort(job)), ...groups, ...alone.filter(isShort)]
}

/** Returns a job for each file. Large files tend to take long, so they start first. */
export function fileJobs(files: readonly string[], env: NodeJS.ProcessEnv): Job[] {
  const size = (file: string): number => statSync(join(root, file)).size
  return files.toSorted((a, b) => size(b) - size(a)).map((file) => fileJob(file, env))
}

export function scenarioJobs(scenarios: readonly Scenario[], env: NodeJS.ProcessEnv): Job[] {
  return scenarios.map(({ name, file, seconds }) => ({
    ...fileJob(file, env, `--test-name-pattern=^${name}:`),
    label: `${file}: ${name}`,
    estimatedSeconds: seconds,
    exclusiveKey: undefined,
  }))
}

/** Starts the longest jobs first, so that no core is idle at the end. Jobs without an estimate follow in the given order. */
export function longestFirst(jobs: readonly Job[]): Job[] {
  return jobs.toSorted((a, b) => (b.estimatedSeconds ?? 0) - (a.estimatedSeconds ?? 0))
}

export function fileJob(file: string, env: NodeJS.ProcessEnv, ...flags: string[]): Job {
  // The virtual server has one emulated core, which it shares with the other tests.
  const timeoutMs = TEST_TIMEOUT_MS * (SCENARIOS.some((each) => each.file === file && isOnServer(each)) ? 2 : 1)
  const args = [...TEST_FLAGS, `--test-timeout=${timeoutMs}`, '--test-reporter=spec', ...flags, file]
  return {
    label: file,
    args,
    timeoutMs,
    env: guardsData(file) ? withSandbox(env) : env,
    estimatedSeconds: DATA_FILES[file] ?? SLOW_FILES[file]?.seconds,
    exclusiveKey: file,
    isDeterministic: guardsData(file) || DATA_UNITS.test(file),
  }
}

/** Whether the file has data tests that start real processes. */
export function guardsData(file: string): boolean {
  return file in DATA_FILES || SCENARIOS.some((each) => each.file === file && each.shard === 'data')
}

export function withSandbox(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  return { ...env, PATH: [env['PATH'], SANDBOX].join(delimiter) }
}
