/* The continuous backup of a database with three copies keeps one period, and its first physical backup, through changes of primary. */
import { NODES, startMachines } from '../support/copies/machines.ts'
import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import type { ServiceBackupStatus } from '../../../src/backups/contract/service-backups.ts'
import { isLeftOut } from '../../e2e/support/left-out.ts'
import { type Cleanup, eventually } from '../../e2e/support/node-process.ts'
import { withCleanup } from '../../support/cleanup.ts'
import { Ledger } from '../support/copies/ledger.ts'
import { managedPostgres } from '../support/round-trip/managed-kinds.ts'
import { answer, NEVER } from '../support/round-trip/place.ts'

const ROWS = "SELECT string_agg(number::text, ' ' ORDER BY number) FROM numbers"
const missing = [
  'restic 0.14',
  'nginx, mosquitto, gunicorn, postgres',
  'postgis, pgvector',
  'current Docker',
  'network namespaces',
  'etcd, etcdctl',
].find(isLeftOut)

test('a change of primary leaves no gap in a continuous backup', { skip: missing && `needs ${missing}` }, () =>
  withCleanup(changePrimaries),
)

async function changePrimaries(cleanup: Cleanup): Promise<void> {
  const kind = managedPostgres()
  const machines = await startMachines(cleanup, [kind.image], { hasEngines: false })
  const { run, faults } = machines
  const ledger = new Ledger(machines, kind, 'program')
  const { database } = ledger
  const moments: { at: string; rows: string }[] = []
  const write = async (nodeId: string): Promise<void> => {
    await ledger.untilWritable(nodeId)
    const at = new Date().toISOString()
    moments.push({ at, rows: await answer(() => ledger.sql(ROWS)) })
  }
  const untilStored = async (): Promise<ServiceBackupStatus> => {
    const nowMs = Date.now()
    return (await eventually(
      () => machines.get<ServiceBackupStatus>(`/api/backups/${database}`),
      (status) => Date.parse(status?.recoverable?.[0]?.to ?? '') >= nowMs,
    )) as ServiceBackupStatus
  }
  const to = join(machines.cli.cwd, 'backups')
  mkdirSync(to)
  await ledger.create()
  await ledger.whole()
  await run('backups', 'set', database, '--to', to, '--cron', NEVER)
  const before = await untilStored()

  await write('a')
  for (let i = 0; i < 2; i++) {
    await run('db', 'switchover', database)
    await write(await ledger.whole())
  }
  const lost = await ledger.whole()
  await machines.leader()
  const repair = faults['power cut'](lost)
  await write(NODES.find((nodeId) => nodeId !== lost) as string)
  await repair()
  // The winner is a new clone, whose log may begin after the last piece.
  await ledger.whole()
  await run('db', 'switchover', database, '--to', lost)
  await write(await ledger.whole())
  // Some ways of shutting down stop the server before its node can hand it over.
  await machines.leader()
  const start = await machines.terminateAll(lost)
  await write(NODES.find((nodeId) => nodeId !== lost) as string)
  await start()
  await ledger.whole()
  await ledger.untilWritable('a')

  const after = await untilStored()
  assert.deepEqual(
    [after.recoverable?.map(({ from }) => from), after.log_problem],
    [[before.recoverable?.[0]?.from], undefined],
  )
  for (const { at, rows } of moments.filter((_, index) => index % 4 === 1).reverse()) {
    await run('backups', 'restore', database, '--at', at, '--yes')
    assert.equal(await ledger.sql(ROWS), rows, `at ${at}`)
  }
  assert.equal((await untilStored()).log_problem, undefined)
}
