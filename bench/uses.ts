/*
 * Compares pgbench through `uses` with pgbench over direct TLS, in alternating rounds. PostgreSQL 15 is real. Each end of the tunnel is a
 * process with a node's TLS port and tunnel code, without the rest of a node. Also reports the CPU time of all processes
 * per transaction, which depends less on other load.
 *   node --conditions=source bench/uses.ts [--rounds 5] [--seconds 3] [--clients 16] [--only NAME]
 */
import './support/prepare.ts'
import { type ChildProcess, execFile, fork } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { parseArgs, promisify } from 'node:util'
import { startUseNode } from '../test/unit/gateway/uses/use-node.ts'
import { createTestAuthority, type IssuedLeaf, type TestAuthority } from '../test/unit/transport/certificates.ts'

const BIN = '/usr/lib/postgresql/15/bin'
const { values: flags } = parseArgs({
  options: {
    rounds: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '3' },
    clients: { type: 'string', default: '16' },
    only: { type: 'string' },
  },
})
const WORKLOADS = { default: [], prepared: ['-M', 'prepared'], 'select-only': ['-S'], reconnecting: ['-C'] }

interface NodeOrder {
  nodeId: 'app' | 'db'
  leaf: IssuedLeaf
  /** The port of PostgreSQL for `db`, and the address of `db` for `app`. */
  next: string
}

/** Runs one end of the tunnel, and answers each further message with its CPU time. */
async function serve(): Promise<void> {
  const [{ nodeId, leaf, next }] = (await once(process, 'message')) as [NodeOrder]
  const permits = [{ target: 'db:sql', from: ['app'], to: ['db'] }]
  const node = await startUseNode({} as TestAuthority, nodeId, { addresses: new Map([['db', next]]), permits, leaf })
  node.membership.set('db', 'worker')
  if (nodeId === 'db')
    node.instances.push({ id: 'db#1', state: 'running', health: 'healthy', ports: { sql: Number(next) } })
  const { addresses } = await node.tunnels.open(nodeId, { db: 'db:sql' })
  process.on('message', () => process.send?.(process.cpuUsage())).once('disconnect', () => process.exit())
  process.send?.({ address: node.address, port: addresses.db?.port })
}

async function ask<T>(child: ChildProcess, message: object): Promise<T> {
  child.send(message)
  return ((await once(child, 'message')) as [T])[0]
}

async function run(command: string, args: string[], env: object = {}): Promise<string> {
  const asUser = process.getuid?.() === 0 ? ['setpriv', '--reuid=postgres', '--regid=postgres', '--init-groups'] : []
  const [program = '', ...rest] = [...asUser, command, ...args]
  return (await promisify(execFile)(program, rest, { cwd: '/', env: { ...process.env, HOME: tmpdir(), ...env } }))
    .stdout
}

function summary(values: number[], digits: number): string {
  const sorted = values.toSorted((a, b) => a - b).map((value) => value.toFixed(digits))
  return `${sorted[sorted.length >> 1]} (${sorted[0]}–${sorted.at(-1)})`
}

async function measure(directory: string, children: ChildProcess[]): Promise<void> {
  const authority = await createTestAuthority()
  const free = createServer().listen(0, '127.0.0.1')
  await once(free, 'listening')
  const { port } = free.address() as AddressInfo
  free.close()
  const data = join(directory, 'data')
  await run(`${BIN}/initdb`, ['-D', data, '-A', 'trust', '-U', 'postgres', '--no-sync'])
  const { certificateChainPem, keyPem } = await authority.issue({ nodeId: 'postgres', role: 'worker' })
  for (const [name, text] of [
    ['server.crt', certificateChainPem],
    ['server.key', keyPem],
  ] as const) {
    writeFileSync(join(directory, name), text, { mode: 0o644 })
    await run('install', ['-m', '600', join(directory, name), data])
  }
  const options = `-p ${port} -h 127.0.0.1 -k ${directory} -c ssl=on`
  await run(`${BIN}/pg_ctl`, ['-D', data, '-l', join(directory, 'log'), '-o', options, 'start'])
  const pgbench = (at: number, args: string[]): Promise<string> =>
    run(`${BIN}/pgbench`, ['-h', '127.0.0.1', '-p', String(at), '-U', 'postgres', ...args], {
      PGSSLMODE: at === port ? 'require' : 'disable',
    })
  await pgbench(port, ['-i', '-s', '10'])
  const start = async (nodeId: NodeOrder['nodeId'], next: string) => {
    const child = fork(import.meta.filename, { serialization: 'advanced' })
    children.push(child)
    const leaf = await authority.issue({ nodeId, role: 'worker' })
    return ask<{ address: string; port: number }>(child, { nodeId, leaf, next })
  }
  const app = await start('app', (await start('db', String(port))).address)
  const postmaster = readFileSync(join(data, 'postmaster.pid'), 'utf8').split('\n')[0]
  /** Returns the CPU time of the tunnel's ends, and of all pgbench and backend processes that have exited. */
  const cpuMicros = async (): Promise<{ tunnel: number; others: number }> => {
    const usages = await Promise.all(children.map((child) => ask<NodeJS.CpuUsage>(child, {})))
    const ticks = ['self', postmaster].flatMap((pid) =>
      readFileSync(`/proc/${pid}/stat`, 'utf8').split(' ').slice(15, 17),
    )
    return {
      tunnel: usages.reduce((sum, { user, system }) => sum + user + system, 0),
      others: ticks.reduce((sum, each) => sum + Number(each) * 10_000, 0),
    }
  }
  const round = async (at: number, args: string[]) => {
    const before = await cpuMicros()
    const output = await pgbench(at, ['-n', '-c', flags.clients, '-T', flags.seconds, ...args])
    // The backends exit after pgbench.
    await setTimeout(300)
    const after = await cpuMicros()
    const count = Number(/actually processed: (\d+)/.exec(output)?.[1])
    const tunnel = (after.tunnel - before.tunnel) / count
    const others = (after.others - before.others) / count
    return { tps: Number(/tps = ([\d.]+)/.exec(output)?.[1]), tunnel, cpu: tunnel + others }
  }
  await round(app.port, ['-S'])
  for (const [name, args] of Object.entries(WORKLOADS).filter(([each]) => (flags.only ?? each) === each)) {
    const rounds: Record<'direct' | 'uses', Awaited<ReturnType<typeof round>>>[] = []
    while (rounds.length < Number(flags.rounds))
      rounds.push({ direct: await round(port, args), uses: await round(app.port, args) })
    const of = (value: (one: (typeof rounds)[number]) => number, digits = 0): string =>
      summary(rounds.map(value), digits)
    console.log(`${name}
  transactions/s: ${of(({ uses }) => uses.tps)}, direct ${of(({ direct }) => direct.tps)}, ratio ${of(({ uses, direct }) => uses.tps / direct.tps, 2)}
  µs of CPU per transaction: ${of(({ uses }) => uses.cpu)}, of which tunnel ${of(({ uses }) => uses.tunnel)}, direct ${of(({ direct }) => direct.cpu)}
  transactions per CPU second, ratio: ${of(({ uses, direct }) => direct.cpu / uses.cpu, 2)}`)
  }
}

if (process.send) await serve()
else if (!existsSync(BIN)) console.log('Skipped: PostgreSQL 15 is not installed')
else {
  const directory = mkdtempSync(join(tmpdir(), 'p2p-bench-'))
  const children: ChildProcess[] = []
  chmodSync(directory, 0o777)
  try {
    await measure(directory, children)
  } finally {
    for (const child of children) child.kill()
    await run(`${BIN}/pg_ctl`, ['-D', join(directory, 'data'), '-m', 'immediate', 'stop']).catch(() => {})
    rmSync(directory, { recursive: true, force: true })
  }
}
