import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { buildSync } from 'esbuild'
import type { Cleanup } from '../../../e2e/support/node-process.ts'
import type { startVisitedNode } from '../../../e2e/support/visited-node.ts'
import { writeFolder } from '../../../unit/bundles/archive/support.ts'
import { visit, type VisitOptions } from '../impatient-visitors.ts'

const APP = buildSync({
  entryPoints: [join(import.meta.dirname, 'app.ts')],
  bundle: true,
  platform: 'node',
  write: false,
  external: ['pg-native'],
})
const JOB = `const { ok } = await fetch(process.env.PROVIDER_URL + '/report', { method: 'HEAD' })
if (!ok) throw new Error('The provider refused the report')`

export const CREATE_INDEX = 'CREATE INDEX by_customer ON orders (customer_of(id))'
/** Without the index, a query takes 4 s. It sleeps for each row, because a table that large would take the other tests' CPU. */
const SCHEMA = `CREATE FUNCTION customer_of(id int) RETURNS int IMMUTABLE COST 10000 LANGUAGE plpgsql
    AS 'BEGIN PERFORM pg_sleep(0.1); RETURN id; END';
  CREATE TABLE orders AS SELECT generate_series(1, 40) AS id;
  ${CREATE_INDEX}`
/** Of all instances together. */
const POOL_SIZE = 6
const ROLLOUT = { 'healthy-for': '0s', deadline: '3m' }
const RETRY_MS = 5_000

export type VisitedNode = Awaited<ReturnType<typeof startVisitedNode>>
export type Shop = Awaited<ReturnType<typeof openShop>>

export interface ShopOptions {
  name: string
  instances: number
  /** True by default. */
  hasDatabase?: boolean
  hasJob?: boolean
  memoryMb?: number
}

/** Starts a third party, whose behaviour follows the returned object. */
async function startProvider(cleanup: Cleanup) {
  const behaviour = { paymentMs: 0, reports: 'accepted' as 'accepted' | 'refused' | 'ignored' }
  const server = createServer(({ url }, response) => {
    if (url === '/payments') void setTimeout(behaviour.paymentMs).then(() => response.end())
    else if (behaviour.reports !== 'ignored') response.writeHead(behaviour.reports === 'accepted' ? 200 : 500).end()
  })
  cleanup.after(() => server.close().closeAllConnections())
  await once(server.listen(0, '127.0.0.1'), 'listening')

  return Object.assign(behaviour, { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` })
}

function projectFile(options: ShopOptions, providerUrl: string): string {
  const { name, instances, hasDatabase = true, hasJob, memoryMb } = options
  const env = { PROVIDER_URL: providerUrl }
  const db = {
    database: 'postgres:15',
    copies: 1,
    container: false,
    backup: false,
    ...ROLLOUT,
    settings: { max_connections: 20 },
  }
  const web = {
    path: '.',
    command: 'node app.cjs',
    count: instances,
    hosts: [`${name}.localhost`],
    env: { ...env, ...(hasDatabase && { DATABASE_URL: '{url:db}' }), POOL_SIZE: String(POOL_SIZE / instances) },
    ...ROLLOUT,
    ...(memoryMb !== undefined && { limits: { memoryMb } }),
  }
  const report = {
    path: '.',
    command: 'node report.mjs',
    cron: '* * * * *',
    retries: 0,
    env,
    grant: ['net'],
    deadline: ROLLOUT.deadline,
  }
  return JSON.stringify({ name, services: { web, ...(hasDatabase && { db }), ...(hasJob && { report }) } })
}

/** Deploys a project with the app and its own PostgreSQL. */
export async function openShop(cleanup: Cleanup, { cwd, port, run }: VisitedNode, options: ShopOptions) {
  const { name, hasDatabase = true } = options
  const address = { port, hostname: `${name}.localhost` }
  const provider = await startProvider(cleanup)
  const closed = new AbortController()
  cleanup.after(() => closed.abort())

  async function deploy(changes: Partial<ShopOptions> = {}): Promise<void> {
    await writeFolder(join(cwd, name), {
      'p2p.yaml': projectFile({ ...options, ...changes }, provider.url),
      'app.cjs': APP.outputFiles[0]?.text ?? '',
      'report.mjs': JOB,
    })
    await run('deploy', name)
  }

  /** @returns the ID of the instance that has responded */
  async function request(path: string): Promise<string> {
    const { status, body } = await visit({ ...address, path, timeoutMs: 60_000 })
    assert.equal(status, 200, path)
    return body
  }

  /** Sends one request after another until the shop closes, even if they are refused. */
  async function keepRequesting(
    client: Pick<VisitOptions, 'path' | 'localAddress' | 'headers'>,
    gapMs = 0,
  ): Promise<void> {
    while (!closed.signal.aborted) {
      const { status } = await visit({ ...address, ...client, timeoutMs: 15_000 })
      await setTimeout(status >= 400 ? RETRY_MS : gapMs)
    }
  }

  const sql = (statement: string) => run('db', 'shell', `${name}-db`, '--', '-c', statement)
  await deploy()
  if (hasDatabase) await sql(SCHEMA)

  const page = { ...address, path: hasDatabase ? '/orders' : '/' }
  return { ...options, page, provider, deploy, request, keepRequesting, sql }
}
