import './support/prepare.ts'
import { type Machines, NODES, startMachines } from '../test/faults/support/copies/machines.ts'
import { execFile, spawn } from 'node:child_process'
import { chmodSync, mkdirSync, writeFileSync } from 'node:fs'
import { availableParallelism, loadavg } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { promisify } from 'node:util'
import { eventually } from '../test/e2e/support/node-process.ts'
import { type Append, Ledger } from '../test/faults/support/copies/ledger.ts'
import { POSTGRES } from '../test/faults/support/database-cluster.ts'
import { postgresImage } from '../test/faults/support/round-trip/postgres.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { idlePercent, timeCuts } from './support/new-projects.ts'
import { AS_POSTGRES, patroniFailovers } from './support/patroni.ts'

/*
 * PostgreSQL 15 with three copies, as the installed server. Writes go through a gateway and an app with a connection pool. Needs root.
 *   node --conditions=source bench/database-copies.ts [reboot] [pauses] [failover] [throughput] [saturation] [patroni]
 *     [one-project] [idle] [many-projects]
 * For a shorter run, set P2P_BENCH_ROUNDS, P2P_BENCH_PROJECTS, and P2P_BENCH_MEGABYTES for `reboot`.
 * P2P_BENCH_QUIET_SECONDS limits how long a project's power cut waits for a low load average.
 */

const SERVER = { kind: 'postgres', repository: 'postgres', version: '15', image: postgresImage(15, POSTGRES) } as const
const CUTS = { own: Number(process.env['P2P_BENCH_ROUNDS'] ?? 20), patroni: 3 }
const ROUNDS = Number(process.env['P2P_BENCH_ROUNDS'] ?? 5)
const REBOOT_MEGABYTES = Number(process.env['P2P_BENCH_MEGABYTES'] ?? 1_024)
const ONE_PROJECT_CUTS = Number(process.env['P2P_BENCH_ROUNDS'] ?? 10)
const PROJECTS = Number(process.env['P2P_BENCH_PROJECTS'] ?? 20)
const DEPLOYS_AT_ONCE = 3
/** Clones and the first backups are over by then. */
const SETTLE_MS = 75_000
/** Some of a database's upkeep recurs every five minutes. */
const IDLE_MS = { empty: 60_000, projects: 300_000 }
const WRITE_EVERY_MS = 50
const OFF_MS = 10_000
const SATURATION_MS = 10 * 60_000
const PATRONI = { defaults: {}, 'shortest timeouts': { ttl: 20, loop_wait: 1, retry_timeout: 3 } }

const isWanted = (part: string): boolean => process.argv.length === 2 || process.argv.includes(part)

await withCleanup(async (cleanup) => {
  const parts = [reboot, pauses, failover, throughput, saturation].filter(({ name }) => isWanted(name))
  if (parts.length === 0) return
  const machines = await startMachines(cleanup, [], { hasEngines: false, hasSmallDisks: false })
  const ledger = new Ledger(machines, SERVER, 'program')
  await ledger.create()
  for (const part of parts) await part(machines, ledger)
  await ledger.check()
  console.log(`All ${ledger.confirmed.length} confirmed writes are on all three copies`)
})
if (['one-project', 'idle', 'many-projects'].some(isWanted))
  await withCleanup(async (cleanup) =>
    newProjects(await startMachines(cleanup, [], { hasEngines: false, hasSmallDisks: false })),
  )
for (const [name, timeouts] of isWanted('patroni') ? Object.entries(PATRONI) : [])
  report(
    `Failover of Patroni with its ${name}, in seconds`,
    await withCleanup((cleanup) => patroniFailovers(cleanup, timeouts, CUTS.patroni)),
  )

/** The projects get their copies and their continuous backups by default. */
async function newProjects(machines: Machines): Promise<void> {
  const projects: Ledger[] = []
  const growTo = async (count: number): Promise<void> => {
    const deployers = Array.from({ length: DEPLOYS_AT_ONCE }, async () => {
      while (projects.length < count) {
        const project = new Ledger(machines, SERVER, 'program', `shop${projects.length + 1}`)
        projects.push(project)
        await project.createFromShortestFile()
      }
    })
    await Promise.all(deployers)
  }
  const cut = async (count: number, rounds: number): Promise<void> => {
    await growTo(count)
    for (const [kind, seconds] of await timeCuts(machines, projects, rounds))
      report(`Power cut until a stored ${kind} in ${count} of ${count} new projects, in seconds`, seconds)
  }

  await machines.leader()
  const emptyPercent = isWanted('idle') ? await idlePercent(machines, IDLE_MS.empty) : undefined
  if (isWanted('one-project')) await cut(1, ONE_PROJECT_CUTS)
  if (emptyPercent !== undefined) {
    await growTo(PROJECTS)
    await pause(SETTLE_MS)
    const addedPercent = (await idlePercent(machines, IDLE_MS.projects)) - emptyPercent
    report(`Each of ${PROJECTS} idle projects, in percent of a core`, [addedPercent / PROJECTS])
  }
  if (isWanted('many-projects')) await cut(PROJECTS, ROUNDS)

  for (const project of projects) await project.check()
  console.log(`All ${projects.flatMap(({ confirmed }) => confirmed).length} confirmed posts are on all three copies`)
}

async function failover(machines: Machines, ledger: Ledger): Promise<void> {
  const seconds: number[] = []
  while (seconds.length < CUTS.own) {
    const leader = await machines.leader()
    if ((await ledger.whole()) !== leader) await machines.run('db', 'switchover', ledger.database, '--to', leader)
    let repair = (): unknown => undefined
    await writing(ledger, others(leader), 4 * WRITE_EVERY_MS, async () => {
      await pause(2_000)
      const cutMs = performance.now()
      repair = machines.faults['power cut'](leader)
      const offMs = performance.now()
      const first = await eventually(async () => ledger.confirmed.find(({ sentMs }) => sentMs > offMs), Boolean)
      seconds.push(((first as Append).endMs - cutMs) / 1_000)
    })
    await repair()
  }
  report('Power cut of the primary and leader until a confirmed write, in seconds', seconds)
}

async function pauses(machines: Machines, ledger: Ledger): Promise<void> {
  const switchovers: Append[][] = []
  const losses: Append[][] = []
  while (switchovers.length < ROUNDS) {
    await ledger.whole()
    switchovers.push(
      await writing(ledger, NODES, WRITE_EVERY_MS, () => machines.run('db', 'switchover', ledger.database)),
    )
  }
  const all = switchovers.flat()
  report(
    `Pause in a switchover (${all.filter(({ response }) => response !== 'confirmed').length} of ${all.length} requests failed), in seconds`,
    switchovers.map(longestPause),
  )
  while (losses.length < ROUNDS) {
    await machines.leader()
    const lost = others(await ledger.whole())[losses.length % 2] as string
    let repair = (): unknown => undefined
    const lose = async (): Promise<void> => {
      repair = machines.faults['power cut'](lost)
      await pause(10_000)
    }
    losses.push(await writing(ledger, others(lost), WRITE_EVERY_MS, () => pause(1_000).then(lose)))
    await repair()
  }
  report('Pause when a standby loses power, in seconds', losses.map(longestPause))
}

/** The machine stays off for a while, so its copy has writes to catch up on. Its return is the start of its node's process. */
async function reboot(machines: Machines, ledger: Ledger): Promise<void> {
  await ledger.sql('CREATE TABLE photos (data text); ALTER TABLE photos ALTER data SET STORAGE EXTERNAL')
  for (let left = REBOOT_MEGABYTES; left > 0; left -= 64)
    await ledger.sql(`INSERT INTO photos SELECT repeat('x', 1 << 20) FROM generate_series(1, ${Math.min(left, 64)})`)
  const rounds: Append[][] = []
  const shutdowns: number[] = []
  const returns: number[] = []
  while (rounds.length < ROUNDS) {
    await machines.leader()
    await ledger.check()
    const primary = await ledger.whole()
    const appends = await writing(ledger, others(primary), WRITE_EVERY_MS, async () => {
      await pause(1_000)
      const signalMs = performance.now()
      const start = await machines.faults['clean shutdown'](primary)
      shutdowns.push((performance.now() - signalMs) / 1_000)
      await Promise.all([pause(OFF_MS), ledger.untilWritable(others(primary)[0] as string)])
      // Otherwise a status from before the shutdown could end the measurement.
      await eventually(
        () => ledger.status(),
        (status) => status?.failures_tolerated === 0,
      )
      const returnMs = performance.now()
      await Promise.all([start(), ledger.whole().then(() => returns.push((performance.now() - returnMs) / 1_000))])
    })
    rounds.push(appends)
  }
  const all = rounds.flat()
  const failed = all.filter(({ response }) => response !== 'confirmed')
  report(
    `Pause in a clean reboot of the primary's machine, with ${REBOOT_MEGABYTES} MiB (${failed.length} of ${all.length} requests failed), in seconds`,
    rounds.map(longestPause),
  )
  report('  from SIGTERM until its node has exited', shutdowns)
  report(
    `  from its return until a failure is tolerated (${(await ledger.setAside()).length} copies set aside)`,
    returns,
  )
  await ledger.sql('DROP TABLE photos')
}

/** The baseline is a second database on the primary's node, with one copy, and two standbys of its own that connect to it over TLS. */
async function throughput(machines: Machines, ledger: Ledger): Promise<void> {
  const primary = await ledger.whole()
  const on = async (nodeId: string, ...words: string[]): Promise<string> =>
    (await promisify(execFile)('ip', [...machines.hostOf(nodeId).prefix.slice(1), ...words], { cwd: '/' })).stdout
  const direct = new Ledger(machines, SERVER, 'program', 'direct')
  await direct.create({ copies: 1, label: { node: primary } })
  const asAdmin = (...statements: string[]) =>
    machines.run('db', 'shell', direct.database, '--admin', '--', ...statements.flatMap((each) => ['-c', each]))
  const certificate = 'openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=direct -keyout server.key -out server.crt'
  await machines.run(
    'exec',
    direct.database,
    '--',
    'sh',
    '-c',
    `cd "$PGDATA" && ${certificate} && echo 'hostssl replication all all trust' >>pg_hba.conf`,
  )
  await asAdmin('ALTER SYSTEM SET ssl = on', 'SELECT pg_reload_conf()')
  // The server listens only on loopback, so the kernel redirects the standbys.
  const folder = join(machines.cli.cwd, 'standbys')
  mkdirSync(folder)
  for (const path of [machines.cli.cwd, folder]) chmodSync(path, 0o777)
  writeFileSync(
    join(folder, 'rules'),
    `table ip direct { chain in { type nat hook prerouting priority 0; tcp dport 5432 dnat to 127.0.0.1:${await direct.sql('SHOW port')}; }; }\n`,
  )
  await on(primary, 'sysctl', '-qw', 'net.ipv4.conf.eth0.route_localnet=1')
  await on(primary, 'nft', '-f', join(folder, 'rules'))
  for (const nodeId of others(primary)) {
    const data = join(folder, nodeId)
    const source = `host=${machines.hostOf(primary).address} sslmode=require`
    await on(
      nodeId,
      ...AS_POSTGRES,
      'env',
      '-i',
      `${POSTGRES}/pg_basebackup`,
      '-R',
      '-c',
      'fast',
      '-D',
      data,
      '-d',
      source,
    )
    await on(
      nodeId,
      ...AS_POSTGRES,
      'env',
      '-i',
      `${POSTGRES}/pg_ctl`,
      'start',
      '-D',
      data,
      '-l',
      `${data}.log`,
      '-o',
      "-k ''",
    )
  }
  await asAdmin("ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'", 'SELECT pg_reload_conf()')

  const pgbench = async (subject: Ledger, nodeId: string, ...args: string[]): Promise<number> => {
    const output = await on(
      nodeId,
      'env',
      'PGSSLMODE=disable',
      `${POSTGRES}/pgbench`,
      ...args,
      await subject.request(nodeId, 'GET', '/url'),
    )
    return Number(/tps = ([\d.]+)/.exec(output)?.[1])
  }
  for (const subject of [ledger, direct]) await pgbench(subject, primary, '-i', '-I', 'dtGvp', '-s', '16')
  for (const nodeId of [primary, others(primary)[0] as string]) {
    const rates: [own: number, direct: number][] = []
    const rateOf = (subject: Ledger): Promise<number> => pgbench(subject, nodeId, '-c', '16', '-T', '8')
    while (rates.length < ROUNDS) rates.push([await rateOf(ledger), await rateOf(direct)])
    const place = nodeId === primary ? "the primary's machine" : 'another machine'
    report(
      `pgbench from ${place}, in transactions per second`,
      rates.map(([own]) => own),
    )
    report(
      '  as a share of the rate with direct replication',
      rates.map(([own, baseline]) => own / baseline),
    )
  }
}

async function saturation(_: Machines, ledger: Ledger): Promise<void> {
  await ledger.whole()
  const lastChangeMs = async (): Promise<number | undefined> =>
    (await eventually(() => ledger.status(), Boolean))?.last_change?.at_ms
  const before = await lastChangeMs()
  const burners = Array.from({ length: 2 * availableParallelism() }, () => spawn('sh', ['-c', 'while :; do :; done']))
  const appends = await writing(ledger, NODES, 4 * WRITE_EVERY_MS, () => pause(SATURATION_MS)).finally(() =>
    burners.forEach((burner) => burner.kill()),
  )
  report(
    `Saturated CPUs caused ${before === (await lastChangeMs()) ? 'no' : 'a'} failover. Longest pause, in seconds`,
    [longestPause(appends)],
  )
}

/** Sends writes at a fixed rate, however long earlier ones take. */
async function writing(
  ledger: Ledger,
  gateways: readonly string[],
  everyMs: number,
  work: () => Promise<unknown>,
): Promise<Append[]> {
  const appends: Promise<Append>[] = []
  const timer = setInterval(
    () => appends.push(ledger.append(gateways[appends.length % gateways.length] as string, 15_000)),
    everyMs,
  )
  await work().finally(() => clearInterval(timer))
  return Promise.all(appends)
}

function longestPause(appends: readonly Append[]): number {
  const times = appends.flatMap(({ response, endMs }) => (response === 'confirmed' ? endMs : [])).sort((a, b) => a - b)
  return Math.max(...times.map((time, index) => time - (times[index - 1] ?? time))) / 1_000
}

function others(nodeId: string): string[] {
  return NODES.filter((other) => other !== nodeId)
}

function report(what: string, values: readonly number[]): void {
  const sorted = values.toSorted((a, b) => a - b).map((value) => value.toFixed(2))
  console.log(
    `${what}: median ${sorted[sorted.length >> 1]}, from ${sorted[0]} to ${sorted.at(-1)} (${sorted.length} runs, load ${loadavg()[0]?.toFixed(1)})`,
  )
}
