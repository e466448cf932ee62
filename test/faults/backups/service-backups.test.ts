/* Backups, restores, moves and updates of a database, each interrupted by a fault. P2P_TEST_SEED and P2P_TEST_ROUNDS choose other and more rounds. */
import '../../e2e/support/own-network.ts'
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { setTimeout as pause } from 'node:timers/promises'
import { promisify } from 'node:util'
import { RESTIC } from '../../../scripts/parts.ts'
import { randomInt, shuffle } from '../../../src/base/random.ts'
import type { DeploymentStatus } from '../../../src/deploy/contract/deployment.ts'
import type { ServiceBackupStatus } from '../../../src/backups/contract/service-backups.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import { eventually } from '../../e2e/support/node-process.ts'
import { type DatabaseCluster, POSTGRES, startWithDatabase, WORKERS } from '../support/database-cluster.ts'
import { scenario } from '../support/scenario.ts'
import { SEED } from '../../support/seed.ts'

const ROUNDS = Number(process.env['P2P_TEST_ROUNDS'] ?? 6)
const WRITE_PAUSE_MS = 150
const FAULT_MS_MAX = 12_000
const OUTAGE_MS = 25_000
const FAULTS = ['kill', 'partition', 'full disk'] as const

/** Each operation's command, given the worker that does not run the database, and about how long it takes. */
const OPERATIONS = {
  'physical backup': { ms: 4_000, args: () => ['backups', 'run', 'db'] },
  dump: { ms: 3_000, args: () => ['backups', 'run', 'db'] },
  restore: { ms: 6_000, args: () => ['backups', 'restore', 'db', '--yes'] },
  'restore elsewhere': { ms: 6_000, args: (other: string) => ['backups', 'restore', 'db', '--node', other, '--yes'] },
  move: { ms: 4_000, args: (other: string) => ['move', 'db', other, '--yes'] },
  update: { ms: 2_000, args: () => ['env', 'set', 'db', `STAMP=${performance.now()}`] },
}
type OperationName = keyof typeof OPERATIONS

/** Row `n` is at index `n - 1`. Every attempt to write uses a new value. */
type Rows = number[]
interface Acknowledged {
  n: number
  value: number
  nodeId: string
}

scenario('service-backups', 'no fault loses a row, spoils a backup or starts a second writer', async (cleanup) => {
  const cluster = await startWithDatabase(cleanup)
  const report: string[] = []
  try {
    await runRounds(cluster, report)
  } catch (error) {
    console.log(`${cluster.logs()}\n# Seed ${SEED}\n${report.join('\n')}`)
    throw error
  }
  return report.join('\n')
})

async function runRounds(cluster: DatabaseCluster, report: string[]): Promise<void> {
  const random = new SimulatedRandom(SEED)
  const evenly = <T>(kinds: readonly T[]): T[] =>
    shuffle(
      random,
      Array.from({ length: ROUNDS }, (_, i) => kinds[i % kinds.length] as T),
    )
  const operations = evenly(Object.keys(OPERATIONS) as OperationName[])
  const faults = evenly(FAULTS)
  const create = 'CREATE TABLE rows (n int PRIMARY KEY, value int); INSERT INTO rows VALUES (1, 0)'
  await eventually(
    () => Promise.all(WORKERS.map((each) => cluster.sql(each, create))),
    (results) => results.includes(''),
  )
  let { nodeId, rows } = await settle(cluster)
  const settings = ['--to', `node:${otherThan(nodeId)}`, '--keep', '2', '--cron', '0 0 29 2 *']
  const setMethod = (isLogical: boolean) =>
    cluster.run('backups', 'set', 'db', ...settings, isLogical ? '--logical' : '--no-logical', '--no-continuous')
  await setMethod(randomInt(random, 2) === 0)
  await cluster.run('backups', 'run', 'db')
  const backups = await readBackups(cluster)
  /** What the table held after each round. */
  const tables = [rows]
  for (const [round, operation] of operations.entries()) {
    const fault = faults[round] as (typeof FAULTS)[number]
    const victim = ['c1', nodeId, otherThan(nodeId)][randomInt(random, 3)] as string
    const afterMs = randomInt(random, OPERATIONS[operation].ms)
    const forMs = randomInt(random, FAULT_MS_MAX)
    report.push(`${operation} on ${nodeId}, ${fault} of ${victim} after ${afterMs} ms for ${forMs} ms`)
    const isBackup = operation === 'physical backup' || operation === 'dump'
    if (isBackup) await setMethod(operation === 'dump')
    const writer = keepWriting(cluster)
    const before = rows
    let result: Awaited<ReturnType<DatabaseCluster['attempt']>>
    try {
      ;[result] = await Promise.all([
        cluster.attempt(...OPERATIONS[operation].args(otherThan(nodeId))),
        pause(afterMs).then(() => cluster.faults[fault](victim, forMs)),
      ])
      report.push(`  ${result.stderr.trim().split('\n').slice(-2).join(' ')}`)
      await settle(cluster)
      const count = writer.acknowledged.length
      await eventually(
        async () => writer.acknowledged.length,
        (length) => length > count + 1,
      )
    } finally {
      await writer.stop()
    }
    ;({ nodeId, rows } = await settle(cluster))
    tables.push(rows)
    await backups.refresh()

    const { code, stderr } = result
    // A restore gives up a node that is offline, and says so. Nothing can stop the server there until the node returns.
    const givenUp = /(\w+) is not responding, and may still be running/.exec(stderr)?.[1]
    const acknowledged = writer.acknowledged.filter((row) => row.nodeId !== givenUp || givenUp === nodeId)
    const restored = backups.rows.get(/goes back to backup (\w+)/.exec(stderr)?.[1] ?? '')
    checkRows({ before, after: rows, restored, acknowledged })
    for (const [id, content] of backups.rows)
      assert.ok(
        tables.some((table) => isPrefix(content, table)),
        `backup ${id} is not a prefix of the rows`,
      )
    if (isBackup && code === 0)
      assert.ok(isPrefix(before, backups.rows.get(/Backup (\w+)/.exec(stderr)?.[1] ?? '') ?? []), 'the backup is old')
  }
  const listed = JSON.parse(await cluster.run('backups', 'db', '-o', 'json')) as { id: string }[]
  assert.ok(listed.length > 0)
  await backups.refresh()
  for (const { id } of listed) {
    await cluster.run('backups', 'restore', 'db', id, '--yes')
    assert.deepEqual((await settle(cluster)).rows, backups.rows.get(id))
  }
  // The faults have left no lock or damage behind.
  await cluster.run('backups', 'run', 'db')
  await transferDuringOutages(cluster)
}

/** The node is cut off from the leader and the destination for long enough to be declared dead, while restic uploads and downloads. */
async function transferDuringOutages(cluster: DatabaseCluster): Promise<void> {
  const { nodeId, rows } = await settle(cluster)
  const slowly = (command: string) => `for i in 1 2 3 4 5 6; do ${command}; sleep 1; done`
  const commands = [
    ['--dump', slowly('head -c 8000000 /dev/urandom')],
    ['--load', `${slowly('head -c 8000000')} | wc -c >"$PGDATA/loaded"`],
  ]
  await cluster.run('backups', 'set', 'db', '--to', `node:${otherThan(nodeId)}`, ...commands.flat())
  const duringOutage = async (...args: string[]): Promise<string> => {
    const result = cluster.attempt('backups', ...args)
    await eventually(
      () => cluster.get<ServiceBackupStatus>('/api/backups/db'),
      ({ operations }) => operations.some(({ state, bytes }) => state === 'running' && bytes > 0),
    )
    await cluster.faults.partition(nodeId, OUTAGE_MS)
    const { code, stderr } = await result
    assert.equal(code, 0, stderr)
    assert.doesNotMatch(stderr, /Warning/)
    return stderr
  }
  assert.match(await duringOutage('run', 'db'), /was stored and read back \(45\.8 MiB/)
  await settle(cluster)
  await duringOutage('restore', 'db', '--yes')
  assert.deepEqual(await settle(cluster), { nodeId, rows })
  assert.equal(await cluster.sql(nodeId, "SELECT pg_read_file('loaded')"), '48000000')
}

function otherThan(nodeId: string): string {
  return WORKERS.find((each) => each !== nodeId) as string
}

/** @param round.restored the rows of the backup that the round's command said it would go back to */
function checkRows(round: {
  before: Rows
  after: Rows
  restored: Rows | undefined
  acknowledged: Acknowledged[]
}): void {
  const { before, after, restored, acknowledged } = round
  // A restore is the only reason for the numbers to start again. Two writers would hand out the same ones.
  const restarts = acknowledged.flatMap(({ n }, i) => (n > (acknowledged[i - 1]?.n ?? before.length) ? [] : i))
  assert.ok(restarts.length <= (restored ? 1 : 0), `numbers were used twice: ${JSON.stringify(acknowledged)}`)
  const [restart] = restarts
  assert.ok(isPrefix(restored && restart !== undefined ? restored : before, after), 'older rows are missing')
  const lost = acknowledged.slice(restart).filter(({ n, value }) => after[n - 1] !== value)
  assert.deepEqual(lost, [], 'acknowledged rows are missing')
}

let lastValue = 0

/** Keeps appending a row to every server that accepts one. */
function keepWriting(cluster: DatabaseCluster): { acknowledged: Acknowledged[]; stop(): Promise<void> } {
  const acknowledged: Acknowledged[] = []
  const stopping = new AbortController()
  const writing = (async () => {
    for (; !stopping.signal.aborted; await pause(WRITE_PAUSE_MS)) {
      for (const nodeId of WORKERS) {
        const value = ++lastValue
        const n = await cluster.sql(nodeId, `INSERT INTO rows SELECT max(n) + 1, ${value} FROM rows RETURNING n`)
        if (n !== undefined) acknowledged.push({ n: Number(n), value, nodeId })
      }
    }
  })()
  return {
    acknowledged,
    stop() {
      stopping.abort()
      return writing
    },
  }
}

/** Waits until all nodes are online, nothing is in progress, and only the server that the coordinator has chosen runs. */
async function settle(cluster: DatabaseCluster): Promise<{ nodeId: string; rows: Rows }> {
  const look = async () => {
    const { nodes } = await cluster.get<{ nodes: { status: string }[] }>('/cluster/nodes')
    const { operations, node_id: nodeId = '' } = await cluster.get<ServiceBackupStatus>('/api/backups/db')
    const { healthy, rollout, move, problems } = await cluster.get<DeploymentStatus>('/api/deployments/db')
    const isBusy = [...operations, rollout].some((each) => each?.state === 'running') || Boolean(move)
    const isWhole = nodes.filter(({ status }) => status === 'alive').length === WORKERS.length + 1
    if (isBusy || !isWhole || healthy !== 1) return { nodes, operations, rollout, move, problems }
    const [text, other] = await Promise.all(
      [nodeId, otherThan(nodeId)].map((id) => cluster.sql(id, 'COPY rows TO STDOUT')),
    )
    return { nodeId, text: other === undefined ? text : undefined, other }
  }
  const { nodeId = '', text = '' } = await eventually<{ nodeId?: string; text?: string | undefined; error?: string }>(
    () => look().catch((error: unknown) => ({ error: String(error) })),
    (state) => state.text !== undefined,
  )
  return { nodeId, rows: rowsIn(text) }
}

/** Reads every snapshot with restic alone, including those that an interrupted backup has left. */
async function readBackups(cluster: DatabaseCluster) {
  const key = JSON.parse(await cluster.run('backups', 'key', 'db', '-o', 'json'))
  const rows = new Map<string, Rows>()
  const refresh = async (): Promise<void> => {
    const snapshots = JSON.parse(await cluster.restic(key, 'snapshots', '--json')) as {
      short_id: string
      paths: string[]
    }[]
    for (const { short_id: id, paths } of snapshots) {
      if (rows.has(id)) continue
      if (paths[0]?.endsWith('base.tar')) {
        rows.set(id, await rowsOfCopy(key, id))
        continue
      }
      const dump = await cluster.restic(key, 'dump', id, '/postgres.sql')
      assert.match(dump, /database cluster dump complete/, `backup ${id} is incomplete`)
      rows.set(id, rowsIn(/^COPY public\.rows .*\n([^\\]*)/m.exec(dump)?.[1] ?? ''))
    }
  }
  await refresh()
  return { rows, refresh }
}

/** Lets PostgreSQL recover a physical backup, which fails if that is incomplete. */
async function rowsOfCopy(key: { repository: string; password: string }, id: string): Promise<Rows> {
  const script = `cd "$(mktemp -d)"; trap 'rm -rf "$PWD"' EXIT
restic --no-cache --no-lock dump ${id} /base.tar | tar -xf -
chown -R postgres .
echo "COPY rows TO '$PWD/rows'" | runuser -u postgres -- ${POSTGRES}/postgres --single -F -D . postgres >&2
cat rows`
  const env = {
    PATH: `${RESTIC.oldest}:${process.env['PATH']}`,
    RESTIC_REPOSITORY: key.repository,
    RESTIC_PASSWORD: key.password,
  }
  return rowsIn((await promisify(execFile)('sh', ['-ec', script], { env })).stdout)
}

/** Parses the output of COPY. @throws if a number is missing */
function rowsIn(text: string): Rows {
  const lines = text.trim().split('\n')
  const pairs = lines.map((line) => line.split('\t').map(Number) as [number, number]).sort(([a], [b]) => a - b)
  assert.ok(
    pairs.every(([n], i) => n === i + 1),
    `the rows have a gap:\n${text}`,
  )
  return pairs.map(([, value]) => value)
}

function isPrefix(part: Rows, whole: Rows): boolean {
  return part.every((value, i) => whole[i] === value)
}
