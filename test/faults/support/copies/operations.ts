/* Everything that a user can do to a database with copies. */
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { ServiceBackupStatus } from '../../../../src/backups/contract/service-backups.ts'
import { eventually, freePort, P2P } from '../../../e2e/support/node-process.ts'
import type { ManagedKind } from '../round-trip/managed-kinds.ts'
import { answer } from '../round-trip/place.ts'
import type { Ledger } from './ledger.ts'
import { type Machines, NODES } from './machines.ts'

export type Operations = Record<string, () => Promise<unknown>>

/** Those that keep all data, and may overlap with a fault. */
export function routineOperations({ run }: Machines, ledger: Ledger): Operations {
  const { database } = ledger
  // A standby cannot simply start with a lower limit, so this goes both ways.
  let limit = 150
  return {
    switchover: () => run('db', 'switchover', database),
    rotation: () => run('db', 'rotate', database),
    backup: () => run('backups', 'run', database),
    async 'new setting'() {
      limit = limit === 150 ? 80 : 150
      await ledger.deploy({ settings: { [ledger.isRedis ? 'maxclients' : 'max_connections']: limit } })
      if (!ledger.isRedis) assert.equal(await ledger.sql('SHOW max_connections'), String(limit))
    },
  }
}

/** Those that need the database to themselves. */
export function exclusiveOperations(machines: Machines, ledger: Ledger): Operations {
  const { run, cli } = machines
  const { database, isRedis } = ledger
  /** Writes a number, and checks that the work takes it back. */
  const goingBack = async (work: () => Promise<unknown>): Promise<void> => {
    await ledger.untilWritable('a')
    const { number = 0 } = ledger.confirmed.pop() ?? {}
    await work()
    await ledger.check()
    for (const nodeId of NODES) assert.equal((await ledger.numbersOn(nodeId)).has(number), false)
  }
  const untilIdle = () =>
    eventually(
      async () =>
        (await machines.get<{ directories: ServiceBackupStatus[] }>('/api/backups'))?.directories.find(
          ({ name }) => name === database,
        ),
      (status) => status?.operations.every(({ state }) => state !== 'running') === true,
    )
  const backUp = () => untilIdle().then(() => answer(() => run('backups', 'run', database)))
  return {
    async restore() {
      await backUp()
      if (!isRedis) await ledger.untilWritable('b')
      await ledger.whole()
      const at = isRedis ? [] : ['--at', new Date().toISOString()]
      await goingBack(() => run('backups', 'restore', database, '--yes', ...at))
    },
    'test restore': () => backUp().then(() => run('backups', 'verify', database)),
    async import() {
      await run('db', 'export', database, `${database}.dump`)
      await untilIdle()
      await goingBack(() => run('db', 'import', database, `${database}.dump`, '--yes'))
    },
    async 'stop and start'() {
      await run('stop', ledger.name)
      await run('start', ledger.name)
    },
    async rebuild() {
      const primary = await ledger.whole()
      await run('db', 'rebuild', database, NODES.find((nodeId) => nodeId !== primary) as string)
    },
    async 'one copy and back'() {
      const failures = await ledger.appendDuring(async () =>
        assert.match(await ledger.deploy({ copies: 1 }), /will no longer survive/),
      )
      assert.deepEqual(failures, [], 'requests failed while the copies were removed')
      await ledger.untilWritable('a')
      assert.doesNotMatch((await machines.attempt('why', database)).stdout, /second set of data/)
      if (!isRedis)
        assert.equal(await ledger.sql("SELECT count(*) FROM pg_replication_slots WHERE slot_name ~ 'standby'"), '0')
      await ledger.deploy({ copies: undefined })
    },
    async forward() {
      const port = String(await freePort())
      const [url = ''] = (await run('db', 'url', database, '--port', port)).split('\n')
      const [command = '', ...prefix] = cli.prefix
      const env = { ...process.env, XDG_CONFIG_HOME: join(cli.cwd, 'xdg') }
      const forward = spawn(
        command,
        [...prefix, process.execPath, P2P, 'forward', `${database}:${isRedis ? 'redis' : 'sql'}`, '--port', port],
        {
          env,
          stdio: 'ignore',
        },
      )
      const client = isRedis
        ? ['redis-cli', '-u', url, 'ROLE']
        : ['/usr/lib/postgresql/15/bin/psql', url, '-Atc', 'SELECT pg_is_in_recovery()']
      const { stdout } = await answer(() => promisify(execFile)(command, [...prefix, ...client])).finally(() =>
        forward.kill(),
      )
      await eventually(
        async () => forward.exitCode ?? forward.signalCode ?? 'p2p forward is still running',
        (status) => status === 0,
      ).finally(() => forward.kill('SIGKILL'))
      assert.match(stdout, /^(master|f)\n/)
    },
  }
}

export async function upgrade(
  { run }: Machines,
  ledger: Ledger,
  next: NonNullable<ManagedKind['next']>,
): Promise<void> {
  await ledger.useVersion(next)
  const refusal = await ledger.deploy().catch(String)
  const [, command = ''] = /p2p (data upgrade \S+ \w+)/.exec(refusal) ?? assert.fail(refusal)
  await run(...command.split(' '), '--yes')
  await ledger.deploy()
  assert.equal(String(Number.parseInt(await ledger.sql('SHOW server_version'), 10)), next.version)
}
