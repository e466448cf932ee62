import { execFile, execFileSync } from 'node:child_process'
import { mkdirSync, rmSync, statfsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { promisify } from 'node:util'
import { RESTIC } from '../../../scripts/parts.ts'
import { startCluster } from '../../e2e/support/cluster.ts'
import { makeMachines, type TestMachine } from '../../e2e/support/namespaces.ts'
import { type Cleanup, makeHome, type NodeProcess, p2p, p2pRunner } from '../../e2e/support/node-process.ts'
import { getJson, signIn } from '../../e2e/support/node-api.ts'
import { dataDirectoryOf } from '../../../src/runtime/index.ts'
import { mount } from './scenario.ts'

export const WORKERS = ['w1', 'w2']
const NODES = ['c1', ...WORKERS]
export const POSTGRES = '/usr/lib/postgresql/15/bin'
/** The workers accept no connections, so all traffic between them goes through the coordinator. */
const BEHIND_NAT = 'ct state new drop'
/** A tmpfs uses only as much memory as it holds. */
const DISK_SIZE = 'size=8g'
/** Room for what is written between measuring a disk and shrinking it. */
const SLACK_BYTES = 64 * 2 ** 20

const MANIFEST = {
  name: 'db',
  version: '1.0.0',
  user: 'postgres',
  exec: { command: './start.sh', env: { PGDATA: '{data}/main', PGPORT: '{port}' } },
  ports: { sql: 5432 },
  permissions: { net: true },
  stopSignal: 'SIGINT',
}
/** The server is reachable only inside the test's own networks. */
const startScript = (segmentMb: number): string => `#!/bin/sh
PATH=$PATH:${POSTGRES}
if [ ! -s "$PGDATA/PG_VERSION" ]; then
  initdb --username=postgres --auth=trust --no-sync --wal-segsize=${segmentMb} || exit
  printf '%s\\n' 'host all app all scram-sha-256' 'host all all all trust' 'host replication all all trust' >> "$PGDATA/pg_hba.conf"
fi
exec postgres -h 0.0.0.0 -k ''`

/** The login of an application, which a scenario may create. Unlike the superuser, it needs its password. */
export const APP = { user: 'app', password: 'secret', database: 'shop' }
const SUPERUSER = { user: 'postgres', password: '', database: 'postgres' }

const execute = promisify(execFile)

export type DatabaseCluster = Awaited<ReturnType<typeof startWithDatabase>>

/** Starts a coordinator and two workers, each with its own network and disk, and PostgreSQL as the service `db`. */
export async function startWithDatabase(cleanup: Cleanup, { segmentMb = 1 } = {}) {
  const home = makeHome(cleanup)
  const cwd = home.directory
  const machines = Object.fromEntries(makeMachines(cleanup, NODES.length).map((machine, i) => [NODES[i], machine]))
  const machineOf = (nodeId: string) => machines[nodeId] as TestMachine
  for (const nodeId of WORKERS) machineOf(nodeId).filter(BEHIND_NAT)
  const disks = new Map(NODES.map((nodeId) => [nodeId, mount(cleanup, '-t', 'tmpfs', '-o', DISK_SIZE, 'tmpfs')]))
  const env = { PATH: `${RESTIC.oldest}:${process.env['PATH']}` }
  const cluster = await startCluster(cleanup, home, {
    coordinatorId: 'c1',
    workers: Object.fromEntries(WORKERS.map((nodeId) => [nodeId, { state_directory: disks.get(nodeId) }])),
    config: { rate_limit_enabled: false, state_directory: disks.get('c1') },
    start: { env },
    machines,
  })
  const nodeOf = (nodeId: string) => cluster.nodes[nodeId] as NodeProcess
  const cli = { cwd, prefix: machineOf('c1').prefix }
  const run = p2pRunner(cli)
  mkdirSync(join(cwd, 'db'))
  writeFileSync(join(cwd, 'db/manifest.json'), JSON.stringify(MANIFEST))
  writeFileSync(join(cwd, 'db/start.sh'), startScript(segmentMb), { mode: 0o755 })
  await run('login', '--credential-file', cluster.operatorFile)
  await run(
    'deploy',
    'db',
    '--count',
    '1',
    '--label',
    'role=worker',
    '--grant',
    'net',
    '--healthy-for',
    '1s',
    '--deadline',
    '2m',
  )
  const url = `https://${machineOf('c1').controlAddress}:${cluster.port}`
  const api = { url, ...(await signIn(url, cluster.operatorFile)) }

  const whilePartitioned = async (nodeId: string, end: Promise<void>): Promise<void> => {
    machineOf(nodeId).filter('drop')
    await end
    machineOf(nodeId).filter(...(WORKERS.includes(nodeId) ? [BEHIND_NAT] : []))
  }

  /** Each fault lasts for the given time, and is then repaired. */
  const faults = {
    async kill(nodeId: string, durationMs: number): Promise<void> {
      nodeOf(nodeId).kill('SIGKILL')
      await Promise.all([nodeOf(nodeId).exited, pause(durationMs)])
      await cluster.launch(nodeId).ready()
    },
    partition: (nodeId: string, durationMs: number) => whilePartitioned(nodeId, pause(durationMs)),
    async 'full disk'(nodeId: string, durationMs: number): Promise<void> {
      const disk = disks.get(nodeId) as string
      const { blocks, bfree, bsize } = statfsSync(disk)
      execFileSync('mount', ['-o', `remount,size=${(blocks - bfree) * bsize + SLACK_BYTES}`, disk])
      await execute('cp', ['--sparse=never', '/dev/zero', join(disk, 'filler')]).catch(() => {})
      await pause(durationMs)
      rmSync(join(disk, 'filler'))
      execFileSync('mount', ['-o', `remount,${DISK_SIZE}`, disk])
    },
  }

  return {
    faults,
    whilePartitioned,
    run,
    machineOf,
    cwd,
    dataOf: (nodeId: string) => dataDirectoryOf(disks.get(nodeId) as string, 'db'),
    /** Returns the directory of a repository that the coordinator stores. */
    repository: (name: string) => join(disks.get('c1') as string, 'service-backups', name),
    get: <T>(path: string) => getJson<T>(api, path),
    /** Runs a command that may fail. */
    attempt: (...args: string[]) => p2p(args, cli),
    logs: () => NODES.map((nodeId) => `# ${nodeId}\n${nodeOf(nodeId).output().slice(-20_000)}`).join('\n'),
    /** Queries a node's server over the control network, which no partition cuts. @returns undefined if that fails */
    sql: (
      nodeId: string,
      query: string | string[],
      { user, password, database } = SUPERUSER,
    ): Promise<string | undefined> =>
      execute(
        join(POSTGRES, 'psql'),
        [
          '-XqAtw',
          '-h',
          machineOf(nodeId).controlAddress,
          '-U',
          user,
          '-d',
          database,
          '-v',
          'ON_ERROR_STOP=1',
          ...[query].flat().flatMap((each) => ['-c', each]),
        ],
        {
          env: { ...process.env, PGPASSWORD: password },
          timeout: 30_000,
        },
      ).then(
        ({ stdout }) => stdout.trim(),
        () => undefined,
      ),
    async restic({ repository, password }: { repository: string; password: string }, ...args: string[]) {
      const variables = { ...env, RESTIC_REPOSITORY: repository, RESTIC_PASSWORD: password }
      return (await execute('restic', ['--no-cache', '--no-lock', ...args], { env: variables })).stdout
    },
  }
}
