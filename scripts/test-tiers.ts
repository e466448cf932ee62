/* Decides which test files are quick and which guard data, and in which processes they run. */
import { globSync, readFileSync } from 'node:fs'
import { delimiter, join, resolve } from 'node:path'
import { isOnServer, SCENARIOS } from './fault-scenarios.ts'
import { SANDBOX } from './parts.ts'
import { type Job, TEST_TIMEOUT_MS } from './test-jobs.ts'

const root = resolve(import.meta.dirname, '..')

const TEST_FLAGS = [
  '--conditions=source',
  `--import=${import.meta.resolve('./test-preload.ts')}`,
  `--test-timeout=${TEST_TIMEOUT_MS}`,
]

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
  'test/unit/{deploy/coordinator/{generated-changes,generated-operations,generated-undo,moves,project-variables,unused-data,volumes},machines/machine-loss,data/directories/{archive,read-archive}}.test.ts',
  'test/unit/runtime/writes/merge.test.ts',
  'test/unit/databases/replication/{interrupted-operations,simulation}.test.ts',
  'test/unit/buckets/interrupted-operations.test.ts',
  'test/unit/backups/coordinator/{lost-machines,restores}.test.ts',
  'test/unit/{cli/deploy,project-file/init-from}.test.ts',
  'test/unit/runtime/supervision/healthy-week.test.ts',
  'test/unit/telemetry/{logs/log-store,metrics/metric-store,problems/healthy-week}.test.ts',
  'test/unit/node/noisy-neighbour.test.ts',
  'test/unit/{access/sign-in/sign-ins,transport/streams/relay}.test.ts',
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
  'test/unit/telemetry/problems/generated-trials.test.ts': 20,
}

/** Files that guard against losing data. They run in a sandbox. */
const DATA_FILES = [
  'test/e2e/access/delete-project.test.ts',
  'test/e2e/access/owners.test.ts',
  'test/e2e/backups/bucket-history.test.ts',
  'test/e2e/backups/bucket-objects.test.ts',
  'test/e2e/backups/bucket-rewind.test.ts',
  'test/e2e/backups/ca-backup.test.ts',
  'test/e2e/backups/postgres-log.test.ts',
  'test/e2e/backups/postgres-timelines.test.ts',
  'test/e2e/backups/restic-streams.test.ts',
  'test/e2e/backups/restore-guide.test.ts',
  'test/e2e/backups/service-backups.test.ts',
  'test/e2e/backups/undo-migration.test.ts',
  'test/e2e/buckets/garage-copies.test.ts',
  'test/e2e/buckets/power-cuts.test.ts',
  'test/e2e/data/container-writes.test.ts',
  'test/e2e/data/data-transfers.test.ts',
  'test/e2e/data/outside-volumes.test.ts',
  'test/e2e/data/temporary-data.test.ts',
  'test/e2e/databases/database-containers.test.ts',
  'test/e2e/databases/database-engines.test.ts',
  'test/e2e/databases/database-scripts.test.ts',
  'test/e2e/deploy/disaster-recovery.test.ts',
  'test/e2e/deploy/generated-changes.test.ts',
  'test/e2e/machines/reinstalled-machine.test.ts',
  'test/e2e/node/coordinators.test.ts',
  'test/e2e/storage/etcd-restore.test.ts',
  'test/e2e/storage/vault-crash.test.ts',
  'test/faults/backups/bucket-backups.test.ts',
  'test/faults/backups/rows-and-uploads.test.ts',
  'test/faults/backups/continuous-backups.test.ts',
  'test/faults/backups/continuous-copies.test.ts',
  'test/faults/backups/round-trip.test.ts',
  'test/faults/backups/service-backups.test.ts',
  'test/faults/buckets/bucket-copies.test.ts',
  'test/faults/databases/database-copies.test.ts',
  'test/faults/databases/database-imports.test.ts',
  'test/faults/databases/managed-databases.test.ts',
  'test/faults/deploy/confirmed-writes.test.ts',
  'test/faults/node/recovery.test.ts',
  'test/faults/storage/linearizability.test.ts',
  'test/faults/tasks/shared-tasks.test.ts',
  'test/faults/tasks/task-ledger.test.ts',
  'test/faults/upgrades/upgraded-cluster.test.ts',
]

/** Unit tests and simulations that guard against losing data. They are never retried, because an occasional failure may be a race. */
const DATA_UNITS = /^test\/unit\/(backups|data|databases|deploy|machines|pushes|storage|upgrades)\//

/** Marks of a unit test that changes or measures its whole process, and therefore gets its own. */
const NEEDS_OWN_PROCESS =
  /process\.(env\b[^\n]*[^=!]=[^=>]|argv|chdir|on\(|once\(|exitCode|getActiveResources|memoryUsage|umask|std)|delete process|createRequire|defineProperty\(process|globalThis|\bgc\b|WeakRef|node:v8|async_hooks|monitorEventLoop|mock\.(module|timers)|syncBuiltin|registerHooks|setDefault|contract\/peers|e2e\/support/
/** Each process spends about a second of CPU time loading src/. A larger group would still be running when the others have finished. */
const GROUP_FILES_MAX = 48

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

/** Returns every file that `npm test` does not run in full, except for the fault scenarios. */
export function slowFiles(): string[] {
  const covered = new Set([...quickFiles(), ...SCENARIOS.map(({ file }) => file)])
  return filesOf(['test/**/*.test.ts']).filter((file) => !covered.has(file) || file in FEW_SEEDS)
}

export const STATIC_CHECKS: Job = { label: 'static checks', args: ['scripts/check.ts'] }

export function quickJobs(files: readonly string[], env: NodeJS.ProcessEnv): Job[] {
  const canShare = (file: string): boolean =>
    file.startsWith('test/unit/') &&
    !(file in FEW_SEEDS) &&
    !NEEDS_OWN_PROCESS.test(readFileSync(join(root, file), 'utf8'))
  const alone = files
    .filter((file) => !canShare(file))
    .map((file): Job => {
      const seeds = file in FEW_SEEDS ? { P2P_SIMULATION_SEEDS: `${FEW_SEEDS[file]}` } : {}
      return { ...fileJob(file, { ...seeds, ...env }), mayRetry: mayRetry(file) }
    })
  // Files of one layer import mostly the same modules.
  const groups = [...Map.groupBy(files.filter(canShare), (file) => file.split('/')[2])].flatMap(([layer, members]) => {
    const count = Math.ceil(members.length / GROUP_FILES_MAX)
    return Array.from({ length: count }, (_, index): Job => {
      const group = members.filter((_, position) => position % count === index)
      const label = `test/unit/${layer}${count > 1 ? ` (${index + 1} of ${count})` : ''}`
      const args = [...TEST_FLAGS, '--test-reporter=spec', 'scripts/test-group.ts', ...group]
      return { label, args, env, mayRetry: group.every(mayRetry) }
    })
  })
  // The longest jobs start first, so that no core is idle at the end.
  const isShort = ({ label }: Job): boolean => label.startsWith('test/unit/')
  return [
    ...alone.filter((job) => !isShort(job)),
    ...groups.toSorted((a, b) => b.args.length - a.args.length),
    ...alone.filter(isShort),
  ]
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
    exclusiveKey: file,
  }
}

/** Whether the file has data tests that start real processes. */
export function guardsData(file: string): boolean {
  return DATA_FILES.includes(file)
}

function mayRetry(file: string): boolean {
  return !file.startsWith('test/e2e/') && !DATA_UNITS.test(file)
}

export function withSandbox(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  return { ...env, PATH: [env['PATH'], SANDBOX].join(delimiter) }
}
