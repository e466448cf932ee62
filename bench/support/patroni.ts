/* Debian's Patroni in synchronous mode, on three machines that each run etcd too. */
import { execFile, execFileSync, spawn } from 'node:child_process'
import { chmodSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { promisify } from 'node:util'
import pg from 'pg'
import { makeMachines, type TestMachine } from '../../test/e2e/support/namespaces.ts'
import { type Cleanup, eventually, makeHome } from '../../test/e2e/support/node-process.ts'
import { powerOff } from '../../test/faults/support/copies/machines.ts'
import { POSTGRES } from '../../test/faults/support/database-cluster.ts'

export const AS_POSTGRES = ['setpriv', '--reuid=postgres', '--regid=postgres', '--clear-groups']

/** @returns the seconds from each power cut of the primary, which also leads etcd, until a survivor confirms a write */
export async function patroniFailovers(cleanup: Cleanup, timeouts: object, cuts: number): Promise<number[]> {
  const { directory } = makeHome(cleanup)
  const hosts = makeMachines(cleanup, 3)
  cleanup.after(() => hosts.forEach(powerOff))
  chmodSync(directory, 0o755)
  const endpoints = hosts.map(({ address }) => `${address}:2379`).join()
  const start = ({ name, address, prefix: [command = '', ...prefix] }: TestMachine): void => {
    const own = join(directory, name)
    const login = { username: 'postgres', password: 'unused' }
    const config = {
      scope: 'bench',
      name,
      restapi: { listen: '0.0.0.0:8008', connect_address: `${address}:8008` },
      etcd3: { hosts: endpoints },
      bootstrap: { dcs: { synchronous_mode: true, postgresql: { use_pg_rewind: true }, ...timeouts } },
      postgresql: {
        listen: '0.0.0.0:5432',
        connect_address: `${address}:5432`,
        data_dir: join(own, 'data'),
        bin_dir: POSTGRES,
        pgpass: join(own, 'pgpass'),
        pg_hba: ['host all all all trust', 'host replication all all trust'],
        parameters: { unix_socket_directories: '' },
        authentication: { superuser: login, replication: { ...login, username: 'replicator' } },
      },
      watchdog: { mode: 'off' },
    }
    mkdirSync(own, { recursive: true })
    writeFileSync(join(own, 'patroni.yml'), JSON.stringify(config))
    execFileSync('chown', ['postgres', own])
    const peer = `http://${address}:2380`
    const client = `http://${address}:2379`
    const members = hosts.map((host) => `${host.name}=http://${host.address}:2380`).join()
    const etcd = `etcd --name ${name} --listen-peer-urls ${peer} --initial-advertise-peer-urls ${peer} --listen-client-urls ${client} --advertise-client-urls ${client} --initial-cluster ${members}`
    for (const words of [etcd.split(' '), [...AS_POSTGRES, 'patroni', 'patroni.yml']])
      spawn(command, [...prefix, ...words], {
        cwd: own,
        stdio: 'ignore',
        env: { PATH: process.env['PATH'], LANG: 'C.UTF-8' },
      }).unref()
  }
  const wholePrimary = async (): Promise<TestMachine | undefined> => {
    const whole =
      "SELECT FROM pg_stat_replication WHERE state = 'streaming' HAVING count(*) = 2 AND bool_or(sync_state = 'sync')"
    return hosts[(await Promise.all(hosts.map((host) => succeeds(host, whole)))).indexOf(true)]
  }

  hosts.forEach(start)
  const seconds: number[] = []
  while (seconds.length < cuts) {
    const primary = (await eventually(wholePrimary, Boolean)) as TestMachine
    await succeeds(primary, 'CREATE TABLE IF NOT EXISTS numbers (number int)')
    const [command = '', ...prefix] = primary.prefix
    const etcdctl = (...words: string[]) =>
      promisify(execFile)(command, [...prefix, 'etcdctl', `--endpoints=${endpoints}`, ...words])
    const [id = ''] =
      (await etcdctl('member', 'list')).stdout
        .split('\n')
        .find((line) => line.includes(primary.name))
        ?.split(',') ?? []
    await etcdctl('move-leader', id)
    // Patroni records its synchronous standby in its next cycle.
    await pause(12_000)
    const cutMs = performance.now()
    powerOff(primary)
    const write = () =>
      Promise.all(
        hosts.filter((host) => host !== primary).map((host) => succeeds(host, 'INSERT INTO numbers VALUES (1)')),
      )
    await eventually(write, (results) => results.includes(true))
    seconds.push((performance.now() - cutMs) / 1_000)
    primary.setLink('eth0', 'up')
    start(primary)
  }
  return seconds
}

/** Whether a statement returns or changes a row. It goes straight to the server, so no proxy delays Patroni. */
async function succeeds({ controlAddress: host }: TestMachine, statement: string): Promise<boolean> {
  const client = new pg.Client({ host, user: 'postgres', connectionTimeoutMillis: 1_000, query_timeout: 3_000 }).on(
    'error',
    () => {},
  )
  const result = await client
    .connect()
    .then(() => client.query(statement))
    .catch(() => undefined)
  await client.end()
  return Boolean(result?.rowCount)
}
