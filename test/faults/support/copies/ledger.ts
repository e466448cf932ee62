/* A project whose database has copies, the clients that append numbers to it through every machine, and the numbers that it has confirmed. */
import assert from 'node:assert/strict'
import { request } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { buildSync } from 'esbuild'
import type { ApiDeploymentStatus } from '../../../../src/api/types.ts'
import type { DatabaseForm } from '../../../../src/base/services/databases.ts'
import type { UnusedDirectory } from '../../../../src/data/contract/unused-data.ts'
import { eventually, p2pRunner } from '../../../e2e/support/node-process.ts'
import type { Image } from '../round-trip/database.ts'
import { foldersOf, loadImage, write } from '../round-trip/deployment.ts'
import type { ManagedKind } from '../round-trip/managed-kinds.ts'
import { type Machines, NODES } from './machines.ts'

const APP = buildSync({
  entryPoints: [join(import.meta.dirname, 'app.ts')],
  bundle: true,
  platform: 'node',
  write: false,
  external: ['pg-native', '@node-rs/xxhash', '@opentelemetry/api'],
})

export type Server = Pick<ManagedKind, 'kind' | 'repository' | 'version' | 'image'>

export interface Append {
  number: number
  sentMs: number
  endMs: number
  response: string
  /** Whether Redis has reported that a standby has it. */
  isOnStandby: boolean
}

export class Ledger {
  readonly name: string
  readonly database: string
  readonly isRedis: boolean
  /** The keys of the database in p2p.yaml. */
  keys: object = {}
  otherServices: object = {}
  confirmed: Append[] = []
  readonly #machines: Machines
  readonly #kind: Server
  readonly #form: DatabaseForm
  readonly #host: string
  #last = 0

  constructor(machines: Machines, kind: Server, form: DatabaseForm, name: string = form) {
    this.#machines = machines
    this.#kind = kind
    this.#form = form
    this.name = name
    this.#host = `${name}.example`
    this.database = `${name}-db`
    this.isRedis = kind.kind !== 'postgres'
  }

  async useVersion({ version, image }: { version: string; image: Image }): Promise<void> {
    const { kind, repository } = this.#kind
    const folders = foldersOf(image)
    if (this.#form === 'container') await loadImage(this.#machines.engine, image, `${repository}:${version}`, {})
    const form =
      this.#form === 'program'
        ? { container: false, env: { LD_LIBRARY_PATH: image.env['LD_LIBRARY_PATH'] } }
        : {
            container: { mounts: Object.fromEntries(folders.map((path) => [path, path])) },
            grant: ['net', ...folders.map((path) => `read=${path}`)].join(),
          }
    this.keys = { ...this.keys, database: `${kind}:${version}`, ...form }
  }

  async create(keys: object = {}): Promise<void> {
    await this.useVersion(this.#kind)
    await this.deploy(keys)
    await this.#open()
  }

  /** Deploys the app with the shortest file that works, which asks for one instance and says nothing about copies or backups. */
  async createFromShortestFile(): Promise<void> {
    const { cli, run } = this.#machines
    const db = { database: `${this.#kind.kind}:${this.#kind.version}` }
    const web = { path: '.', hosts: [this.#host], env: { DATABASE_URL: '{url:db}' } }
    write(join(cli.cwd, this.name), {
      'p2p.yaml': JSON.stringify({ name: this.name, services: { db, web } }),
      'package.json': JSON.stringify({ scripts: { start: 'node app.cjs' } }),
      'app.cjs': APP.outputFiles[0]?.text ?? '',
    })

    await run('deploy', this.name)
    await this.#open()
  }

  async #open(): Promise<void> {
    if (!this.isRedis) await this.sql('CREATE TABLE numbers (number int)')
    for (const nodeId of NODES) await this.untilWritable(nodeId)
  }

  deploy(changes: object = {}): Promise<string> {
    const { cli, run } = this.#machines
    this.keys = { ...this.keys, ...changes }
    const web = {
      path: 'web',
      command: 'node app.cjs',
      count: 3,
      'per-node': 1,
      hosts: [this.#host],
      env: { DATABASE_URL: '{url:db}' },
    }
    const file = { name: this.name, services: { db: this.keys, web, ...this.otherServices } }
    write(join(cli.cwd, this.name), { 'p2p.yaml': JSON.stringify(file), 'web/app.cjs': APP.outputFiles[0]?.text ?? '' })
    return run('deploy', this.name, '--healthy-for', '1s')
  }

  async sql(statement: string): Promise<string> {
    return (
      await p2pRunner(this.#machines.cli)(
        'db',
        'shell',
        this.database,
        '--admin',
        '--',
        '-qAt',
        '-c',
        'SET ROLE app',
        '-c',
        statement,
      )
    ).trim()
  }

  async status(): Promise<ApiDeploymentStatus['replication']> {
    return (await this.#machines.get<ApiDeploymentStatus>(`/api/deployments/${this.database}`))?.replication
  }

  /** Lists the IDs of the data that its nodes have set aside. */
  async setAside(): Promise<string[]> {
    const listed = await eventually(
      () =>
        this.#machines.get<{ copies: UnusedDirectory[]; silent_nodes: unknown[] }>(
          `/api/data?service=${this.database}`,
        ),
      (found) => found?.silent_nodes.length === 0,
    )
    return listed?.copies.map(({ id }) => id) ?? []
  }

  /** Waits until it tolerates a failure. @returns the primary's node */
  async whole(): Promise<string> {
    const status = await eventually(
      () => this.status(),
      (found) => found?.failures_tolerated === 1,
    )
    return status?.copies[0]?.node_id as string
  }

  /** @returns the body, or the error */
  request(nodeId: string, method: string, path: string, timeoutMs?: number): Promise<string> {
    return requestSite(this.#machines, nodeId, { host: this.#host, method, path, timeoutMs })
  }

  async append(nodeId: string, timeoutMs?: number, isSlow = false): Promise<Append> {
    const number = ++this.#last
    const sentMs = performance.now()
    const body = await this.request(nodeId, 'POST', `/${number}${isSlow ? '?slow' : ''}`, timeoutMs)
    const isOnStandby = body === 'on a standby'
    const response = isOnStandby ? 'confirmed' : body
    const append = { number, sentMs, endMs: performance.now(), response, isOnStandby }
    if (response === 'confirmed') this.confirmed.push(append)
    return append
  }

  /** Stops expecting the confirmed numbers that a fault was allowed to lose. */
  excuse(mayBeLost: (append: Append) => boolean): void {
    this.confirmed = this.confirmed.filter((append) => !mayBeLost(append))
  }

  async untilWritable(nodeId: string): Promise<void> {
    await eventually(
      () => this.append(nodeId, 3_000),
      ({ response }) => response === 'confirmed',
    )
  }

  /** Keeps a client busy on each machine during the work. @returns the responses of the requests that failed */
  async appendDuring(work: () => Promise<unknown>, { isSlow = false } = {}): Promise<string[]> {
    const failures: string[] = []
    const ended = new AbortController()
    const clients = NODES.map(async (nodeId) => {
      for (; !ended.signal.aborted; await pause(200)) {
        const { response } = await this.append(nodeId, undefined, isSlow)
        if (response !== 'confirmed') failures.push(response)
      }
    })
    await work().finally(() => ended.abort())
    await Promise.all(clients)
    return failures
  }

  /** Writes 48 MiB of log that takes no room in the database. It runs on the primary's machine, because an app may be behind a slow link. */
  async writeBacklog(): Promise<void> {
    const write = this.isRedis
      ? 'head -c 1048576 /dev/zero | as_app cli -r 48 -x SET backlog'
      : `as_admin sql -c "SELECT pg_logical_emit_message(false, 'backlog', repeat('x', 1 << 20)) FROM generate_series(1, 48)"`
    await this.#machines.attempt('exec', this.database, '--', 'sh', '-c', `. "$P2P_DATABASE_TOOLS"; ${write}`)
  }

  /** Reads one copy directly. @returns nothing if that fails */
  async numbersOn(nodeId: string): Promise<Set<number>> {
    const read = this.isRedis ? 'as_app cli SMEMBERS numbers' : "as_admin sql -c 'TABLE numbers'"
    const { stdout } = await this.#machines.attempt(
      'exec',
      this.database,
      '--node',
      nodeId,
      '--',
      'sh',
      '-c',
      `. "$P2P_DATABASE_TOOLS"; ${read}`,
    )
    return new Set(stdout.match(/^\d+$/gm)?.map(Number))
  }

  /** Checks that every confirmed number is on every copy. */
  async check(): Promise<void> {
    await this.untilWritable(await this.whole())
    const last = this.confirmed.at(-1)?.number ?? 0
    for (const nodeId of NODES) {
      const stored = await eventually(
        () => this.numbersOn(nodeId),
        (numbers) => numbers.has(last),
      )
      assert.deepEqual(
        this.confirmed.filter(({ number }) => !stored.has(number)),
        [],
        `${this.database} on ${nodeId} has lost numbers`,
      )
    }
  }
}

interface SiteRequest {
  host: string
  method: string
  path: string
  timeoutMs?: number | undefined
}

/** Sends a request to a machine's gateway. @returns the body, or the error */
export function requestSite(machines: Machines, nodeId: string, site: SiteRequest): Promise<string> {
  const { host, method, path, timeoutMs = 60_000 } = site
  const options = { method, headers: { host }, agent: false, signal: AbortSignal.timeout(timeoutMs) }
  return new Promise<string>((resolve, reject) => {
    const url = `http://${machines.hostOf(nodeId).controlAddress}${path}`
    request(url, options, (response) => resolve(text(response)))
      .on('error', reject)
      .end()
  }).catch(String)
}
