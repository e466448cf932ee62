/*
 * Measures how coordinator startup and commands slow down when every table in the store has ten times as many entries. Each table is filled to
 * the given size or to its limit. Requires a build.
 *
 *   node --conditions=source bench/tables.ts [--entries 10000] [--rounds 3]
 */
import './support/prepare.ts'
import { parseArgs } from 'node:util'
import { silentLogger } from '../src/base/logging/log.ts'
import { systemClock, systemFiles, systemRandom } from '../src/platform/index.ts'
import { Vault, resolveUnlock } from '../src/storage/index.ts'
import { type Cleanup, freePort, makeHome, SHIPPED_SERVICES, p2p, startNode } from '../test/e2e/support/node-process.ts'
import { fillTables } from './support/full-tables.ts'

/** The `p2p` commands to run, in order. The deleted items are referenced by thousands of entries. */
const COMMANDS = [
  'status',
  'nodes',
  'nodes pending',
  'ca show',
  'nodes revoke laptop --yes',
  'nodes ban worker-7 --yes',
  'nodes unban worker-7',
  'token list',
  'token create',
  'token revoke 0000000000000000',
  'users list',
  'users add ada --role viewer',
  'users remove user-0 --yes',
  'secrets list',
  'secrets delete secret-0 --yes',
  'acme list',
  'acme revoke credential-0',
  'services',
  'alerts',
  'events',
  'drain coordinator-1 --detach',
  'undrain coordinator-1',
]

/** The `p2p` commands to run after the coordinator has stopped. */
const STORAGE_COMMANDS = ['storage verify', 'storage list', 'storage backup copy', 'storage rekey --new-recovery-key']

export interface Measured {
  what: string
  ms: number
}

/** Starts a coordinator with full tables, runs all commands and stops it. @throws if a command fails */
export async function benchTables(entries: number, t: Cleanup): Promise<Measured[]> {
  const home = makeHome(t, SHIPPED_SERVICES)
  const port = await freePort()
  const file = home.config('coordinator-1', {
    port,
    bind_address: '127.0.0.1',
    coordinator_mode: true,
    rate_limit_enabled: false,
  })
  const first = startNode(t, file)
  await first.ready()
  await first.stop()

  const vaultPath = `${home.directory}/data/coordinator-1/vault`
  const needs = { files: systemFiles, random: systemRandom }
  const { unlock } = await resolveUnlock(needs, { vaultPath, plotPath: `${home.directory}/dist/services/plot` })
  const vault = new Vault(
    { ...needs, clock: systemClock, log: silentLogger },
    { path: vaultPath, unlock, createIfMissing: false },
  )
  await vault.start(new AbortController().signal)
  await fillTables(vault.store, entries, systemClock.wallMs())
  await vault.stop()

  const measured: Measured[] = []
  const measure = async <T>(what: string, work: () => Promise<T>): Promise<T> => {
    const startedMs = systemClock.nowMs()
    const result = await work()
    measured.push({ what, ms: systemClock.nowMs() - startedMs })
    return result
  }
  const coordinator = startNode(t, file)
  await measure('start', () => coordinator.ready())
  const cwd = home.directory
  const run = async (command: string): Promise<void> => {
    const { code, stderr } = await p2p(command.split(' '), { cwd })
    if (code !== 0) throw new Error(`p2p ${command}, with ${entries} entries in each table: ${stderr}`)
  }
  await run('login')
  for (const command of COMMANDS) await measure(command, () => run(command))
  await measure('stop', () => coordinator.stop())
  for (const command of STORAGE_COMMANDS) await measure(command, () => run(`${command} --config ${file}`))
  return measured
}

const ENTRIES_FEW = 1_000

async function main(entries: number, rounds: number): Promise<void> {
  const few = new Map<string, number[]>()
  const many = new Map<string, number[]>()
  for (let round = 0; round < rounds; round++) {
    for (const [times, count] of [
      [few, ENTRIES_FEW],
      [many, entries],
    ] as const) {
      const ends: (() => unknown)[] = []
      const measured = await benchTables(count, { after: (end) => void ends.push(end) })
      for (const end of ends.reverse()) await end()
      for (const { what, ms } of measured) times.set(what, [...(times.get(what) ?? []), ms])
    }
  }
  const median = (values: number[] = []): number => values.sort((a, b) => a - b)[values.length >> 1] ?? NaN
  console.log(`Milliseconds with ${ENTRIES_FEW} and with ${entries} entries per table, and their ratio`)
  for (const [what, times] of many) {
    const short = median(few.get(what))
    const long = median(times)
    console.log(
      `${what.padEnd(34)} ${short.toFixed(0).padStart(6)} ${long.toFixed(0).padStart(6)} ${(long / short).toFixed(1).padStart(5)}`,
    )
  }
}

if (import.meta.main) {
  const { values } = parseArgs({
    options: { entries: { type: 'string', default: '10000' }, rounds: { type: 'string', default: '3' } },
  })
  await main(Number(values.entries), Number(values.rounds))
}
