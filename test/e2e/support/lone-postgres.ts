import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import pg from 'pg'
import { NodeActivity } from '../../../src/databases/agent/node-activity.ts'
import type { ActivityParts } from '../../../src/databases/contract/activity.ts'
import { systemClock } from '../../../src/platform/index.ts'
import type { ServiceHost, ServiceSpec } from '../../../src/runtime/index.ts'
import { freePort } from '../../support/free-port.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { type Cleanup, eventually } from './node-process.ts'

/** PostgreSQL refuses to run as root. The capability lets it read a checkout in any folder. */
const AS_USER =
  process.getuid?.() === 0
    ? 'setpriv --reuid nobody --regid nogroup --clear-groups --inh-caps +dac_read_search --ambient-caps +dac_read_search'
    : ''

/** Creates a server without a node, with the variables that it would have in a Compose file. */
export async function lonePostgres(t: Cleanup, prefix: string) {
  let stop = async (): Promise<unknown> => undefined
  t.after(() => stop())
  const cwd = temporaryDirectory(t)
  chmodSync(cwd, 0o777)

  const port = await freePort()
  const address = { PGHOST: '127.0.0.1', PGPORT: String(port), PGUSER: 'postgres', POSTGRES_DB: 'app' }
  const env = { ...address, PATH: `${prefix}/bin:${process.env['PATH']}`, PGDATA: join(cwd, 'data') }
  const sh = async (line: string): Promise<string> =>
    (await promisify(execFile)('sh', ['-ec', line], { env, cwd })).stdout

  /** Starts or restarts the server. */
  async function start(...settings: string[]): Promise<void> {
    await stop()
    const args = settings.flatMap((setting) => ['-c', setting])
    const line = `exec ${AS_USER} postgres -h 127.0.0.1 -k '' "$@"`
    const server = spawn('sh', ['-c', line, 'sh', ...args], { env, cwd, stdio: 'ignore' })
    const exited = once(server, 'exit')
    stop = () => {
      server.kill('SIGINT')
      return exited
    }
    await eventually(
      () => sh('pg_isready || true'),
      (said) => said.includes('accepting'),
    )
  }

  async function connect(options: pg.ClientConfig & { replication?: string } = {}): Promise<pg.Client> {
    const client = new pg.Client({ host: '127.0.0.1', port, user: 'app', database: 'app', ...options })
    client.on('error', () => {})
    await client.connect()
    return client
  }

  const runCommand: ServiceHost['runCommand'] = async (_service, { command, args, takeInput, takeOutput }) => {
    const child = spawn(command, args, { env, cwd })
    takeOutput(child.stdout, child.stderr)
    takeInput?.(child.stdin)
    const [code, signal] = await once(child, 'close')
    return { code, signal }
  }
  const spec = { manifest: { container: { image: 'postgres' } }, secrets: {} } as ServiceSpec
  const activity = new NodeActivity({ clock: systemClock, host: { runCommand }, planned: async () => ({ spec }) })
  const { signal } = new AbortController()

  await sh(`${AS_USER} initdb --no-sync --username=postgres --encoding=UTF8 --locale=C`)
  await start()
  await sh(`psql -c 'CREATE USER app' -c 'CREATE DATABASE app OWNER app' -c 'CREATE EXTENSION pg_stat_statements'`)
  return {
    port,
    sh,
    start,
    connect,
    read: (parts: ActivityParts = {}) => activity.read('shop-db', parts, ['shop-web', 'shop-worker'], signal),
    writes: () => activity.writes('shop-db', signal),
    endSession: (id: string) => activity.endSession('shop-db', id, signal),
  }
}
