/*
 * Compares `p2p backups run` and `restore` with plain restic on the same incompressible files. Each round has new repositories, and the
 * sides take turns to go first. CPU time is user and system time of the command, both nodes and their child processes.
 * Then measures the traffic to another node after 1 % of the files have changed, and runs pgbench during a backup of PostgreSQL. Finally,
 * compares the restore of that database with loading its dump. Needs Linux and root.
 *   node --conditions=source bench/backups.ts [--rounds 3] [--megabytes 2048] [--live] [--only-files]
 */
import './support/prepare.ts'
import '../test/e2e/support/own-network.ts'
import { execFile, execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { chmodSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { loadavg } from 'node:os'
import { join } from 'node:path'
import { parseArgs, promisify } from 'node:util'
import { RESTIC, SANDBOX } from '../scripts/parts.ts'
import { dataDirectoryOf } from '../src/runtime/index.ts'
import { startCluster } from '../test/e2e/support/cluster.ts'
import { makeHome, p2pRunner } from '../test/e2e/support/node-process.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { spread } from './support/spread.ts'

const MIB = 1_024 * 1_024
const PGBENCH_SCALE_MB = 15
const NEVER = ['--cron', '0 0 29 2 *']
const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    megabytes: { type: 'string', default: '2048' },
    live: { type: 'boolean' },
    'only-files': { type: 'boolean' },
  },
})
const megabytes = Number(values.megabytes)

function statusMb(pid: number, field: 'VmRSS' | 'VmHWM'): number {
  return Number(new RegExp(`${field}:\\s+(\\d+)`).exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1_024
}

/** Counts all loopback traffic of this network namespace, so it includes the hop from restic to its own node. */
function loopbackBytes(): number {
  return Number(/lo:\s*(\d+)/.exec(readFileSync('/proc/self/net/dev', 'utf8'))?.[1])
}

/** Returns the CPU time of processes and of the children that they have waited for. */
function cpuSeconds(pids: readonly number[]): number {
  const ticks = pids.flatMap((pid) =>
    readFileSync(`/proc/${pid}/stat`, 'utf8').replace(/.*\) /, '').split(' ').slice(11, 15),
  )
  return ticks.reduce((sum, each) => sum + Number(each), 0) / 100
}

async function inTurn<A, B>(round: number, a: () => Promise<A>, b: () => Promise<B>): Promise<[A, B]> {
  const early = round % 2 === 0 ? undefined : await b()
  return [await a(), early ?? (await b())]
}

function report(name: string, peer: string, pairs: readonly (readonly [number, number])[]): void {
  const of = (value: (pair: readonly [number, number]) => number, digits: number): string =>
    spread(pairs.map(value), digits)
  console.log(
    `${name}: ${of(([own]) => own, 1)}, ${peer} ${of(([, plain]) => plain, 1)}, ratio ${of(([own, plain]) => own / plain, 2)}`,
  )
}

await withCleanup(async (cleanup) => {
  const home = makeHome(cleanup)
  const cwd = home.directory
  chmodSync(cwd, 0o755)
  const PATH = `${RESTIC.current}:${SANDBOX}:${process.env['PATH']}:/usr/lib/postgresql/15/bin`
  const { nodes, operatorFile } = await startCluster(cleanup, home, { workers: { w1: {} }, start: { env: { PATH } } })
  const pids = [process.pid, ...Object.values(nodes).map(({ pid }) => pid)]
  const worker = nodes['w1']?.pid as number
  const p2p = p2pRunner({ cwd })
  const deploy = async (name: string, files: Record<string, string>, ...flags: string[]): Promise<void> => {
    mkdirSync(join(cwd, name))
    for (const [file, text] of Object.entries(files)) writeFileSync(join(cwd, name, file), text, { mode: 0o755 })
    await p2p('deploy', name, '--label', 'node=w1', '--healthy-for', '0s', ...flags)
  }
  const timed = async <T>(work: () => Promise<T>) => {
    // Otherwise a step would pay for the writes of the one before it.
    execFileSync('sync', ['-f', cwd])
    const startMs = performance.now()
    const cpu = cpuSeconds(pids)
    const result = await work()
    return { result, seconds: (performance.now() - startMs) / 1_000, cpu: cpuSeconds(pids) - cpu }
  }
  const deleteCopies = async (name: string): Promise<void> => {
    const { copies } = JSON.parse(await p2p('data', name, '-o', 'json')) as { copies: { id: string }[] }
    for (const { id } of copies) await p2p('data', 'delete', name, id, '--yes')
  }
  await p2p('login', '--credential-file', operatorFile)
  const exec = { command: 'sh', args: ['-c', 'touch "$DATA/started"; exec sleep 86400'], env: { DATA: '{data}' } }
  await deploy('files', { 'manifest.json': JSON.stringify({ exec }) })
  const data = dataDirectoryOf(join(cwd, 'data/w1'), 'files')
  const write = (index: number): void => writeFileSync(join(data, `file-${index}`), randomBytes(MIB))
  for (let index = 0; index < megabytes; index++) write(index)

  const growthMb: number[] = []
  const ours = async (...args: string[]) => {
    writeFileSync(`/proc/${worker}/clear_refs`, '5')
    const beforeMb = statusMb(worker, 'VmRSS')
    const result = await timed(() => p2p('backups', ...args))
    growthMb.push(statusMb(worker, 'VmHWM') - beforeMb)
    return result
  }
  const rounds = []
  for (let round = 0; round < Number(values.rounds); round++) {
    const place = join(cwd, `round-${round}`)
    const env = {
      PATH,
      RESTIC_REPOSITORY: join(place, 'plain'),
      RESTIC_PASSWORD: 'benchmark',
      RESTIC_CACHE_DIR: join(place, 'cache'),
    }
    const plain = (command: string) => timed(() => promisify(execFile)('sh', ['-c', command], { env }))
    mkdirSync(place)
    await plain('restic -q init')
    await p2p('backups', 'set', 'files', '--to', place, ...NEVER, values.live ? '--live' : '--no-live')
    const [plainBackup, backup] = await inTurn(
      round,
      () => plain(`restic -q backup ${data}`),
      () => ours('run', 'files', '-o', 'json'),
    )
    const plainCheck = await plain('restic -q check --read-data')
    const [plainRestore, restore] = await inTurn(
      round,
      // Ours is on disk when it ends.
      () => plain(`restic -q restore latest --target ${place}/restored && sync -f ${place}`),
      () => ours('restore', 'files', '--yes'),
    )
    const [{ check_ms: checkMs }] = JSON.parse(backup.result) as [{ check_ms: number }]
    rounds.push({ plainBackup, backup, checkSeconds: checkMs / 1_000, plainCheck, plainRestore, restore })
    const steps = Object.entries({ backup, plainBackup, plainCheck, restore, plainRestore })
    const times = steps.map(([name, { seconds, cpu }]) => `${name} ${seconds.toFixed(1)} s (CPU ${cpu.toFixed(1)} s)`)
    console.error(`round ${round + 1}, load ${loadavg()[0]?.toFixed(1)}: ${times.join(', ')}`)
    await deleteCopies('files')
    rmSync(place, { recursive: true })
  }
  for (const unit of ['seconds', 'cpu'] as const) {
    const rows = {
      // The node reports how long it read the backup back, but not the CPU time of that.
      ...(unit === 'seconds' && {
        'backup alone': rounds.map(
          (round) => [round.backup.seconds - round.checkSeconds, round.plainBackup.seconds] as const,
        ),
        'reading back, against check --read-data': rounds.map(
          (round) => [round.checkSeconds, round.plainCheck.seconds] as const,
        ),
      }),
      'backup and reading back, against backup and check --read-data': rounds.map(
        (round) => [round.backup[unit], round.plainBackup[unit] + round.plainCheck[unit]] as const,
      ),
      restore: rounds.map((round) => [round.restore[unit], round.plainRestore[unit]] as const),
    }
    for (const [name, pairs] of Object.entries(rows)) report(`${name}, ${unit}`, 'restic', pairs)
  }
  console.log(`peak growth of the node's memory: ${spread(growthMb, 0)} MB`)
  if (values['only-files']) return

  await p2p('backups', 'set', 'files', '--to', 'node:coordinator-1', ...NEVER, '--no-live')
  await p2p('backups', 'run', 'files')
  for (let index = 50; index < megabytes; index += 100) write(index)
  const before = loopbackBytes()
  await p2p('backups', 'run', 'files')
  console.log(
    `traffic after a change of 1 % of the files: ${((100 * (loopbackBytes() - before)) / MIB / megabytes).toFixed(1)} % of the data`,
  )

  const start = '[ -d "$PGDATA" ] || initdb -U postgres -A trust --no-sync; exec postgres -h 127.0.0.1 -k "$PGDATA"'
  const postgres = { command: 'sh', args: ['-c', start], env: { PGDATA: '{data}/main', PGPORT: '{port}' } }
  const manifest = {
    user: 'postgres',
    exec: postgres,
    ports: { sql: 0 },
    permissions: { net: true },
    stopSignal: 'SIGINT',
  }
  await deploy('db', { 'manifest.json': JSON.stringify(manifest) }, '--grant', 'net', '--deadline', '2m')
  const pgbench = (...args: string[]) =>
    p2p('exec', 'db', '--', 'pgbench', '-h', '127.0.0.1', '-U', 'postgres', ...args)
  await pgbench('-i', '-s', String(Math.ceil(megabytes / PGBENCH_SCALE_MB)))
  await p2p('backups', 'set', 'db', '--to', 'node:coordinator-1', ...NEVER, '--no-continuous')
  const [summary, backup] = await Promise.all([
    pgbench('-n', '-c', '4', '-T', '30'),
    timed(() => p2p('backups', 'run', 'db')),
  ])
  const counts = summary.match(/number of (transactions actually processed|failed transactions): \d+/g)?.join(', ')
  console.log(`pgbench for 30 s, during a backup of ${backup.seconds.toFixed(1)} s: ${counts}`)

  const client = async (script: string) => {
    const PGPORT = (await p2p('exec', 'db', '--', 'printenv', 'PGPORT')).trim()
    const env = { PATH, PGHOST: '127.0.0.1', PGPORT, PGUSER: 'postgres' }
    return timed(() => promisify(execFile)('sh', ['-ec', script], { env }))
  }
  mkdirSync(join(cwd, 'postgres'))
  await p2p('backups', 'set', 'db', '--to', join(cwd, 'postgres'), ...NEVER, '--no-continuous')
  await client('psql -c CHECKPOINT')
  await p2p('backups', 'run', 'db')
  const dump = join(cwd, 'postgres.sql')
  await client(`pg_dump -f ${dump}`)
  const pairs: [number, number][] = []
  for (let round = 0; round < Number(values.rounds); round++) {
    const [restore, load] = await inTurn(
      round,
      () => timed(() => p2p('backups', 'restore', 'db', '--yes')).finally(() => deleteCopies('db')),
      () =>
        client(`createdb loaded; psql -qv ON_ERROR_STOP=1 -f ${dump} loaded`).finally(() => client('dropdb loaded')),
    )
    pairs.push([restore.seconds, load.seconds])
  }
  report('restore of PostgreSQL, seconds', 'psql with its dump', pairs)
})
