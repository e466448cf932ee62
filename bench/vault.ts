/*
 * Compares the vault's commits per second with node:sqlite at the same durability (every acknowledged commit is on stable storage). Both use
 * the same disk and take turns in the same run. A bare append without encryption shows the most that an append-only file can reach.
 *
 *   node --conditions=source bench/vault.ts [--rounds 5] [--seconds 1] [--directory DIR]
 */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { parseArgs } from 'node:util'
import { silentLogger } from '../src/base/logging/log.ts'
import { systemClock, systemFiles, systemRandom } from '../src/platform/index.ts'
import { Vault } from '../src/storage/index.ts'
import { spread } from './support/spread.ts'

export interface VaultBenchOptions {
  rounds: number
  /** Length of one measurement. */
  seconds: number
  /** Directory for the files. It must be on a real disk, not an in-memory file system. */
  directory: string
}

export interface VaultBenchRow {
  name: string
  /** Commits per second in each round. */
  commitsPerSecond: number[]
}

/** Approximate size of the record for an issued certificate. */
const VALUE_BYTES = 200
/** Writers cycle through this many keys, so that the state stays small. */
const KEYS = 1000

/** Runs each scenario once per round, so that background load affects them equally. */
export async function benchVault({ rounds, seconds, directory }: VaultBenchOptions): Promise<VaultBenchRow[]> {
  const folder = await mkdtemp(join(directory, 'p2p-bench-vault-'))
  const vault = new Vault(
    { files: systemFiles, clock: systemClock, random: systemRandom, log: silentLogger },
    { path: join(folder, 'vault'), unlock: { kind: 'plot', secret: 'x'.repeat(100) }, createIfMissing: true },
  )
  await vault.start(new AbortController().signal)
  const database = openDatabase(join(folder, 'sqlite'))
  const commit = async (i: number): Promise<void> => {
    await vault.store.transact({ operations: [{ type: 'put', key: `bench/${i % KEYS}`, value: valueOf(i) }] })
  }
  const bare = await systemFiles.open(join(folder, 'bare'), 'journal')
  let bareBytes = 0
  const append = async (i: number): Promise<void> => {
    await bare.write(bareBytes, valueOf(i))
    await bare.sync()
    bareBytes += VALUE_BYTES
  }
  const rows: VaultBenchRow[] = [
    { name: 'vault, 1 writer', commitsPerSecond: [] },
    { name: 'vault, 64 writers', commitsPerSecond: [] },
    { name: 'node:sqlite WAL synchronous=FULL, 1 writer', commitsPerSecond: [] },
    { name: 'bare append, 1 writer', commitsPerSecond: [] },
  ]
  const measures = [
    () => rateOf(1, seconds, commit),
    () => rateOf(64, seconds, commit),
    () => sqliteRate(database, seconds),
    () => rateOf(1, seconds, append),
  ]
  try {
    for (let round = 0; round < rounds; round++) {
      for (const [i, measure] of measures.entries()) rows[i]?.commitsPerSecond.push(await measure())
    }
  } finally {
    database.close()
    await bare.close()
    await vault.stop()
    await rm(folder, { recursive: true })
  }
  return rows
}

/** Returns a unique value, because SQLite skips writes that change nothing. */
function valueOf(count: number): Uint8Array {
  const value = Buffer.alloc(VALUE_BYTES, 'value ')
  value.writeDoubleBE(systemClock.nowMs() + count, 0)
  return value
}

async function rateOf(writers: number, seconds: number, commit: (i: number) => Promise<void>): Promise<number> {
  const startedMs = systemClock.nowMs()
  const endMs = startedMs + seconds * 1000
  let count = 0
  const write = async (): Promise<void> => {
    while (systemClock.nowMs() < endMs) await commit(count++)
  }
  await Promise.all(Array.from({ length: writers }, write))
  return (count * 1000) / (systemClock.nowMs() - startedMs)
}

function openDatabase(path: string): DatabaseSync {
  const database = new DatabaseSync(path)
  database.exec(
    'PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; CREATE TABLE kv (key TEXT PRIMARY KEY, value BLOB)',
  )
  return database
}

function sqliteRate(database: DatabaseSync, seconds: number): number {
  const put = database.prepare('INSERT INTO kv VALUES (?, ?) ON CONFLICT DO UPDATE SET value = excluded.value')
  const startedMs = systemClock.nowMs()
  const endMs = startedMs + seconds * 1000
  let count = 0
  while (systemClock.nowMs() < endMs) {
    put.run(`bench/${count % KEYS}`, valueOf(count))
    count++
  }
  return (count * 1000) / (systemClock.nowMs() - startedMs)
}

/** `name: median (lowest to highest) commits/s`. */
export function formatRow({ name, commitsPerSecond }: VaultBenchRow): string {
  const sorted = commitsPerSecond.map(Math.round).sort((a, b) => a - b)
  const median = sorted[Math.floor(sorted.length / 2)]
  return `${name}: ${median} (${sorted[0]} to ${sorted.at(-1)}) commits/s, n=${sorted.length}`
}

if (import.meta.main) {
  const { values } = parseArgs({
    options: {
      rounds: { type: 'string', default: '5' },
      seconds: { type: 'string', default: '1' },
      directory: { type: 'string', default: tmpdir() },
    },
  })
  const { rounds, seconds, directory } = values
  const rows = await benchVault({ rounds: Number(rounds), seconds: Number(seconds), directory })
  for (const row of rows) console.log(formatRow(row))
  const [vault, , sqlite, bare] = rows as [VaultBenchRow, VaultBenchRow, VaultBenchRow, VaultBenchRow]
  for (const { name, commitsPerSecond } of [vault, bare]) {
    const ratios = commitsPerSecond.map((rate, round) => rate / (sqlite.commitsPerSecond[round] as number))
    console.log(`${name} / SQLite, per round: ${spread(ratios, 2)}`)
  }
}
