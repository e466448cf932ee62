import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { get } from 'node:http'
import { join } from 'node:path'
import type { ApiResult } from '../../../src/api/types.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { isLeftOut } from './left-out.ts'
import { eventually, p2p } from './node-process.ts'
import type { Laptop, Server } from './ssh-servers.ts'

export const lacksServers = [
  'systemd-nspawn',
  'network namespaces',
  'sshd, sudo',
  'bubblewrap',
  'etcd, etcdctl',
  'restic 0.14',
  'nginx, mosquitto, gunicorn, postgres',
].some(isLeftOut)

/** `web` has no data. `app` has a database, a generated secret and a volume, which it shares with a cron job. */
const SHOP = {
  'p2p.yaml': `name: shop
services:
  db: { database: "postgres:15", copies: 1, healthy-for: 0s }
  web: { path: ., command: node server.js, count: 2, hosts: [shop.example], healthy-for: 0s }
  app:
    path: .
    command: sleep 3600
    volumes: [uploads]
    healthy-for: 0s
    env: { DB: "{url:db}", UPLOADS: "{volume:uploads}" }
    secrets: { KEY: { generate: true } }
  report: { path: ., command: "true", cron: "0 3 1 1 *", volumes: [uploads], env: { UPLOADS: "{volume:uploads}" } }
`,
  'server.js': `require('http').createServer((_, response) => response.end('open')).listen(process.env.PORT)`,
}
const PSQL = '/usr/lib/postgresql/15/bin/psql "$DB" -Atc'

export function setupOf(servers: readonly Server[], ...flags: string[]): string[] {
  const machines = servers.map(({ host }) => `root@${host.address}`)
  return ['setup', ...machines, '--without', 'docker', '--without', 'git', '--yes', ...flags]
}

/** @returns 0 if the gateway is closed */
export function readinessOf({ host }: Server): Promise<number> {
  const options = { host: host.controlAddress, path: '/.well-known/p2p/ready', agent: false }
  return new Promise((resolve) => {
    get(options, (response) => resolve(response.resume().statusCode ?? 0)).on('error', () => resolve(0))
  })
}

/** Runs `p2p` as the owner of a shop on servers that setup has made. */
export function shopOwner(laptop: Laptop) {
  const attempt = (args: string[], env = {}) => p2p(args, { ...laptop, env: { ...laptop.env, ...env } })
  const run = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await attempt(args)
    assert.equal(code, 0, `p2p ${args.join(' ')}\n${stderr}${stdout}`)
    return args.includes('json') ? stdout : stderr + stdout
  }
  const json = async <T>(...args: string[]): Promise<T> => JSON.parse(await run(...args, '-o', 'json')) as T
  const inApp = (script: string): string[] => ['exec', 'shop-app', '--', 'sh', '-c', script]
  const contents = async (): Promise<string> =>
    (await attempt(inApp(`echo "$KEY" | sha256sum; ls "$UPLOADS"; ${PSQL} 'TABLE orders'`))).stdout
  const nodes = () => json<ApiResult<'GET /cluster/nodes'>['nodes']>('nodes')
  return {
    attempt,
    run,
    json,
    nodes,
    contents,
    refusal: async (args: string[], env = {}): Promise<string> => {
      const { code, stderr } = await attempt(args, env)
      assert.equal(code, 2, stderr)
      return stderr
    },
    recoveryKey: (): string => readFileSync(globSync(join(laptop.cwd, 'xdg/p2p/recovery-key-*')).join(), 'utf8').trim(),
    /** Deploys the shop, fills it and backs it up. @returns its contents */
    openShop: async (databaseCopies: 1 | 3 = 1): Promise<string> => {
      const file = SHOP['p2p.yaml'].replace('copies: 1', `copies: ${databaseCopies}`)
      await writeFolder(join(laptop.cwd, 'shop'), { ...SHOP, 'p2p.yaml': file })
      await run('deploy', 'shop')
      await run(...inApp(`touch "$UPLOADS/photo"; ${PSQL} 'CREATE TABLE orders AS SELECT 42'`))
      await run('jobs', 'run', 'shop-report')
      await eventually(
        () => attempt(['backups', 'run', 'shop']),
        ({ code }) => code === 0,
      )
      const filled = await contents()
      assert.match(filled, /\nphoto\n42\n$/)
      return filled
    },
    assertThreeCoordinators: async (): Promise<void> => {
      assert.deepEqual(
        (await nodes()).map(({ node_id: id, status, role, drain }) => [id, status, role, drain]),
        ['a', 'b', 'c'].map((id) => [id, 'alive', 'coordinator', undefined]),
      )
      assert.equal((await json<ApiResult<'GET /api/coordinators'>>('coordinators')).failures_tolerated, 1)
      assert.equal((await run('gateways')).match(/accepting requests/g)?.length, 3)
    },
  }
}
