/*
 * Changes a real project through the CLI, and compares it with the model after each step. Knex and Alembic both reject
 * a database with migrations that they do not know, so older code's release command cannot run unnoticed.
 * Between them, the two tests make every kind of change. The simulation in test/unit/deploy/coordinator/ tries the other orders.
 * With another seed, a generated round follows, in which they share out the kinds. P2P_TEST_ROUNDS sets the number of rounds.
 */
import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { chmodSync, mkdirSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { request } from 'undici'
import { RESTIC } from '../../../scripts/parts.ts'
import type { ApiDeploymentHistoryEntry } from '../../../src/api/types.ts'
import {
  BAD,
  type Change,
  CHANGE_KINDS,
  type ChangeKind,
  predict,
  type Project,
  type Version,
  works,
} from '../../support/projects/project-model.ts'
import { IS_EXPLORING, SEED } from '../../support/seed.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { isLeftOut } from '../support/left-out.ts'
import {
  ALEMBIC_TOOL,
  commonFiles,
  HOST,
  KNEX_TOOL,
  type MigrationTool,
  type ShopPage,
  versionFiles,
} from '../support/migrating-shop.ts'
import { eventually, freePort, makeHome, p2p, p2pRunner } from '../support/node-process.ts'

const ROUNDS = Number(process.env['P2P_TEST_ROUNDS'] ?? (IS_EXPLORING ? 1 : 0))
const TOOLS = [
  ['alembic', ALEMBIC_TOOL],
  ['knex', KNEX_TOOL],
] as const
/** A rollback goes back about this many revisions or generations at most, because the cluster removes old ones. */
const ROLLBACK_REACH = 10
const NEVER = '0 0 29 2 *'

/** A command line, and what the model needs to know about it. */
interface Step extends Partial<Change> {
  args: string[]
}

type Driver = (shop: Shop, value: string) => Step | Promise<Step>

/** How the CLI makes each kind of change, or why that kind is left to the simulation. */
const DRIVERS: Record<ChangeKind, Driver | { onlySimulated: string }> = {
  deploy: (shop, setting) => shop.writeVersion(shop.model.web.name, setting),
  rename: (shop, setting) => shop.writeVersion(shop.model.web.name === 'web' ? 'app' : 'web', setting),
  rollback: (shop) => shop.chooseRevision(),
  'service rollback': (shop) => shop.chooseGeneration(),
  variables: (_, value) => ({ args: ['env', 'set', 'shop', `VARIABLE=${value}`] }),
  service: ({ web }, value) => ({ args: ['env', 'set', web, `OVERRIDE=${value}`] }),
  secrets: async (shop, value) => {
    // This command does not wait for the result of its rollout.
    await shop.setSecret(value)
    return { args: ['history', 'shop', '--follow'] }
  },
  host: ({ web }, value) => ({ args: ['hosts', 'set', `${value}.example`, '--service', web] }),
  restore: ({ backup }) => ({ args: ['backups', 'restore', 'shop-db', backup.id, '--yes'], schema: backup.schema }),
  release: () => ({ args: ['migrate', 'shop'] }),
  push: { onlySimulated: 'it needs a connected repository' },
  proposal: { onlySimulated: 'it is a commit that waits for approval' },
  update: { onlySimulated: 'it needs a registry' },
  file: { onlySimulated: 'only a project with a repository has a stored file' },
}

/** Returns a number that depends only on the seed and the key, so that either test can be replayed alone. */
function draw(key: string): number {
  return hash('sha256', `${SEED} ${key}`, 'buffer').readUInt32BE()
}

/** The real project, with what the model expects of it. */
class Shop {
  model: Project = {
    web: { code: 0, name: 'web', setting: '' },
    workerCode: 0,
    variable: '',
    secret: 'first-secret',
    override: '',
    addedHosts: [],
    schema: 0,
  }
  /** Only the latest backup is restored, because it may have replaced the others of that day. */
  backup = { id: '', schema: 0, rows: [] as number[] }

  readonly #t: TestContext
  readonly #tool: MigrationTool
  /** Every version that was written, oldest first. */
  readonly #versions: Version[] = []
  /** The accepted deploys, newest first. */
  readonly #revisions: { number: number; version: Version }[] = []
  #rows: number[] = []
  #stepCount = 0
  #cwd = ''
  #gatewayPort = 0

  constructor(t: TestContext, tool: MigrationTool) {
    this.#t = t
    this.#tool = tool
  }

  get web(): string {
    return `shop-${this.model.web.name}`
  }

  /** Starts two nodes and a gateway, deploys the first version and sets up its backups. */
  async start(): Promise<void> {
    const home = makeHome(this.#t)
    this.#cwd = home.directory
    // PostgreSQL runs as another user.
    chmodSync(this.#cwd, 0o755)
    const { operatorFile } = await startCluster(this.#t, home, {
      coordinatorId: 'c1',
      workers: { w1: {} },
      config: { rate_limit_enabled: false, service_versions_kept: 50 },
      start: { env: { PATH: [RESTIC.oldest, process.env['PATH']].join(delimiter) } },
    })
    await this.#run('login', '--credential-file', operatorFile)

    this.#gatewayPort = await freePort()
    const ports = ['--http-port', String(this.#gatewayPort), '--https-port', String(await freePort())]
    await this.#run('gateways', 'add', 'c1', ...ports)

    await this.setSecret(this.model.secret)
    await writeFolder(join(this.#cwd, 'shop'), await commonFiles(this.#tool))
    await this.apply('deploy')

    const destination = join(this.#cwd, 'nas')
    mkdirSync(destination)
    await this.#run('backups', 'set', 'shop-db', '--to', destination, '--cron', NEVER, '--no-continuous')
  }

  /** Makes a change, and checks its exit code and everything that the page shows. */
  async apply(kind: ChangeKind, prefix: 'good' | typeof BAD = 'good'): Promise<void> {
    const driver = DRIVERS[kind]
    assert.ok(typeof driver === 'function')
    const value = `${prefix}-value-${++this.#stepCount}`
    const { args, ...details } = await driver(this, value)
    const { next, isAccepted } = predict(this.model, { kind, value, version: this.model.web, schema: 0, ...details })
    this.#t.diagnostic(`${kind} with ${value}, to be ${isAccepted ? 'accepted' : 'refused'}: p2p ${args.join(' ')}`)

    const output = await this.#expectExit(isAccepted ? 0 : 1, args)
    assert.doesNotMatch(output, this.#tool.rejection)
    if (!isAccepted) assert.match(output, /responds with 500/)

    // Unlike a push, a deploy with --prune removes the hosts that were added by hand.
    this.model = isAccepted && args.includes('--prune') ? { ...next, addedHosts: [] } : next
    if (kind === 'restore') this.#rows = this.backup.rows
    await this.#checkPages()
    await this.#insertRow()
    if (!isAccepted) return

    if (kind === 'variables' && this.#tool.hasBuild) assert.equal((await this.#visit(HOST)).builtWith, value)
    if (kind === 'deploy' || kind === 'rename') {
      const [latest] = await this.#json<{ number: number }[]>('history', 'shop', '--by', 'revision')
      this.#revisions.unshift({ number: latest!.number, version: next.web })
    }
  }

  /** Shows that the tool rejects newer data, which the other steps rely on. */
  async forceOlderCommand(): Promise<void> {
    assert.match(await this.#expectExit(1, ['migrate', 'shop', '--all', '--yes']), this.#tool.rejection)
    await this.#checkPages()
  }

  async backUp(): Promise<void> {
    await this.#run('backups', 'run', 'shop-db')
    const [latest] = await this.#json<{ id: string }[]>('backups', 'shop-db')
    this.backup = { id: latest!.id, schema: this.model.schema, rows: this.#rows }
  }

  async setSecret(value: string): Promise<void> {
    await p2pRunner({ cwd: this.#cwd, input: value })('secrets', 'set', 'shop/key')
  }

  async writeVersion(name: Version['name'], setting: string): Promise<Step> {
    const version = { code: this.#versions.length + 1, name, setting }
    this.#versions.push(version)
    await writeFolder(join(this.#cwd, 'shop'), versionFiles(this.#tool, version))

    const flags = name === this.model.web.name ? [] : ['--prune']
    return { args: ['deploy', 'shop', '--yes', ...flags], version }
  }

  chooseRevision(): Step {
    const oldest = this.#revisions[0]!.number - ROLLBACK_REACH
    const { number, version } = this.#chooseOtherCode(this.#revisions.filter((each) => each.number > oldest))
    return { args: ['rollback', 'shop', String(number), '--yes'], version }
  }

  async chooseGeneration(): Promise<Step> {
    const history = await this.#json<ApiDeploymentHistoryEntry[]>('history', this.web)
    const steps = history
      .slice(0, ROLLBACK_REACH)
      .filter(({ state, deployment }) => state === 'succeeded' && !deployment.is_stopped)
      .map(({ deployment }) => ({
        args: ['rollback', this.web, String(deployment.generation), '--yes'],
        version: this.#versions[Number.parseInt(deployment.version) - 1]!,
        value: deployment.env?.['OVERRIDE'] ?? '',
      }))
    return this.#chooseOtherCode(steps)
  }

  /** Chooses an entry whose code is not running, or else the newest. */
  #chooseOtherCode<Entry extends { version: Version }>(entries: Entry[]): Entry {
    const others = entries.filter(({ version }) => version.code !== this.model.web.code)
    return others.length > 0 ? others[draw(`step ${this.#stepCount}`) % others.length]! : entries[0]!
  }

  async #checkPages(): Promise<void> {
    const { web, workerCode, variable, secret, override, addedHosts, schema } = this.model
    const expected = {
      status: works(this.model) ? 200 : 500,
      ...web,
      variable,
      secret,
      override,
      workers: [`${workerCode} ${variable} ${secret}`],
      tables: Array.from({ length: schema }, (_, index) => index + 1),
      rows: this.#rows,
    }

    // The gateway and the worker's connection may lag behind the command.
    for (const host of [HOST, ...addedHosts]) {
      await eventually(
        async () => ({ host, expected, actual: await this.#visit(host) }),
        ({ actual }) => isDeepStrictEqual(actual, { ...expected, builtWith: actual.builtWith }),
      )
    }
  }

  async #insertRow(): Promise<void> {
    this.#rows = [...this.#rows, this.#stepCount]
    await eventually(
      () => this.#visit(HOST, 'PUT', `/${this.#stepCount}`),
      ({ rows }) => isDeepStrictEqual(rows, this.#rows),
    )
  }

  async #visit(
    host: string,
    method = 'GET',
    path = '/',
  ): Promise<Partial<ShopPage & { status: number; error: string }>> {
    const url = `http://127.0.0.1:${this.#gatewayPort}${path}`
    try {
      const { statusCode, body } = await request(url, { method, headers: { host }, reset: true })
      return { status: statusCode, ...((await body.json()) as ShopPage) }
    } catch (error) {
      return { error: String(error) }
    }
  }

  async #expectExit(expected: number, args: string[]): Promise<string> {
    const { code, stdout, stderr } = await p2p(args, { cwd: this.#cwd })
    assert.equal(code, expected, `p2p ${args.join(' ')} exited with ${code}:\n${stdout}${stderr}`)
    return stdout + stderr
  }

  #run(...args: string[]): Promise<string> {
    return p2pRunner({ cwd: this.#cwd })(...args)
  }

  async #json<Result>(...args: string[]): Promise<Result> {
    return JSON.parse(await this.#run(...args, '-o', 'json')) as Result
  }
}

/** Applies the sequences in which a release command is most easily left out or run by mistake. */
async function restoreAndRefuse(shop: Shop): Promise<void> {
  // The restored data lacks a migration.
  await shop.backUp()
  await shop.apply('deploy')
  await shop.apply('restore')
  await shop.apply('release')

  // The refused version has already migrated the data.
  await shop.apply('deploy', BAD)
  await shop.apply('variables')
  await shop.forceOlderCommand()
}

async function rollBackAndRename(shop: Shop): Promise<void> {
  // A rollback leaves newer data too, and a rejected command does not change that.
  await shop.apply('deploy')
  await shop.apply('rollback')
  await shop.apply('variables')
  await shop.forceOlderCommand()
  await shop.apply('service')
  await shop.apply('service rollback')
  await shop.apply('secrets')

  // The rename prunes the added host.
  await shop.apply('host')
  await shop.apply('rename')
}

const OPENINGS = [rollBackAndRename, restoreAndRefuse]

/** Returns one test's share of the kinds, in the order of a round. */
function kindsOf(round: number, toolIndex: number): ChangeKind[] {
  const driven = CHANGE_KINDS.filter((kind) => typeof DRIVERS[kind] === 'function')
  const shuffled = driven.toSorted((a, b) => draw(`${round} ${a}`) - draw(`${round} ${b}`))
  return shuffled.filter((_, position) => position % TOOLS.length === toolIndex)
}

for (const [toolIndex, [name, tool]] of TOOLS.entries()) {
  const missing = [name, 'restic 0.14', 'nginx, mosquitto, gunicorn, postgres'].find(isLeftOut)
  const skip = missing && `needs ${missing}`

  test(`a project that migrates with ${name} is as the model says after each change`, { skip }, async (t) => {
    t.diagnostic(`Seed ${SEED}`)
    const shop = new Shop(t, tool)
    await shop.start()
    await OPENINGS[(toolIndex + SEED + 1) % OPENINGS.length]!(shop)

    for (let round = 0; round < ROUNDS; round++) {
      await shop.backUp()
      // The history is limited, so a long run needs new revisions to roll back to.
      await shop.apply('deploy')
      for (const kind of kindsOf(round, toolIndex))
        await shop.apply(kind, draw(`${round} ${kind} value`) % 2 === 0 ? BAD : 'good')
    }
  })
}
