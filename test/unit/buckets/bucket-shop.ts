import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import type { TestContext } from 'node:test'
import type { BackupTask, TaskResult } from '../../../src/backups/contract/backup-task.ts'
import type { ServiceBackup } from '../../../src/backups/contract/service-backups.ts'
import { paddingOf } from '../../../src/base/binary/tar-block.ts'
import { BUCKET_SECRETS, GARAGE_LABEL } from '../../../src/base/services/buckets.ts'
import { StoreDisk } from '../../../src/buckets/agent/durability/store-disk.ts'
import { GarageAdmin } from '../../../src/buckets/agent/garage-admin.ts'
import type { BucketStatus } from '../../../src/buckets/contract/bucket-schemas.ts'
import { bucketManifest } from '../../../src/buckets/coordinator/bucket-manifest.ts'
import { encodeHeaders } from '../../../src/data/directories/tar-format.ts'
import { createServiceData } from '../../../src/data/index.ts'
import { systemFiles } from '../../../src/platform/index.ts'
import type { ServiceSpec } from '../../../src/runtime/index.ts'
import { parseManifest } from '../../../src/service/index.ts'
import type { StubHost } from '../deploy/agent/stub-host.ts'
import { Shop } from '../deploy/coordinator/shop-file.ts'
import { BLOCKS_FILE, INDEX_FILE, SimulatedGarage } from './simulated-garage.ts'

export const FILES = 'shop-files'
const NET = { net: true, childProcess: false, read: [], write: [] }

interface Run {
  server: SimulatedGarage
  spec: ServiceSpec
  /** Its admin port, which no other run has. */
  port: number
}

/** A project with a bucket. The coordinator, the agents and the data directories are real, and Garage is simulated. */
export class BucketShop extends Shop {
  readonly #runs = new Map<string, Run>()
  readonly #backups: (ServiceBackup & { keys: string[] })[] = []
  #starts = 0

  static async create(t: TestContext, workers = 3): Promise<BucketShop> {
    const shop = new BucketShop()
    const { cluster } = shop
    t.after(() => cluster.stop())
    // Real events would arrive at any simulated time.
    t.mock.method(StoreDisk.prototype, 'follow', () => true)
    t.mock.method(GarageAdmin.prototype, 'health', async function (this: GarageAdmin) {
      return shop.#serverAt(this.port).health()
    })
    t.mock.method(GarageAdmin.prototype, 'call', async function (this: GarageAdmin, name: string, { body = {} } = {}) {
      // A machine may die between any two changes to Garage.
      if (/^(Apply|Update|Create|Launch)/.test(name)) await cluster.onCall(`garage/${name}`, '')
      return shop.#serverAt(this.port).call(name, body)
    })
    cluster.scansDisks = true
    cluster.onHost = (nodeId, host) => shop.#simulate(nodeId, host)
    cluster.backupTask = async function* (nodeId, task) {
      yield { result: await shop.#perform(nodeId, task as BackupTask) }
    }

    await cluster.startCoordinator()
    for (let number = 1; number <= workers; number++) await shop.startWorker(`w${number}`)
    return shop
  }

  async startWorker(nodeId: string): Promise<void> {
    this.cluster.cut.delete(nodeId)
    await this.cluster.startWorker(nodeId, { [GARAGE_LABEL]: 'true' })
  }

  /** The coordinator starts again immediately. */
  async cutPower(nodeId: string): Promise<void> {
    if (nodeId === 'c1') return this.cluster.loseCoordinatorsPower()
    this.#runs.delete(nodeId)
    this.cluster.cut.add(nodeId)
    await this.cluster.killWorker(nodeId)
  }

  /** @returns the operation's ID, if anything changes */
  sendBucket(copies: 1 | 3, quotaMb?: number): Promise<number | undefined> {
    const artifact = `bucket-${copies}-${quotaMb}`
    const written = bucketManifest({ access: 'private', copies: copies === 3 ? 3 : undefined, quotaMb }, 'program')
    const manifest = parseManifest({ ...written, permissions: NET })
    this.cluster.uploaded.set(artifact, { service: FILES, version: '0.0.0', kind: 'exec', manifest })

    const secrets = { [BUCKET_SECRETS.admin]: 'shop/files.admin-token', [BUCKET_SECRETS.key]: 'shop/files.password' }
    const request = { artifact, placement: { labels: { role: 'worker' } }, healthyMs: 1_000, granted: NET, secrets }
    const generatedSecrets = Object.values(secrets).map((name) => ({ name, length: 64 }))
    const services = [{ service: FILES, generatedSecrets, request }]
    return this.send({ project: 'shop', services, isComplete: true, rights: 'admin' })
  }

  get status(): BucketStatus {
    return this.leader.orchestrator.get(FILES).bucket ?? { copies: [] }
  }

  /** The servers that would answer a client now. */
  get serving(): SimulatedGarage[] {
    return [...this.#runs].flatMap(([nodeId, { server }]) => {
      const isOpen = this.cluster.workers.get(nodeId)?.agent?.routesOf(FILES)?.admitsApps()
      return isOpen && server.health() !== 'unavailable' ? server : []
    })
  }

  async backUp(): Promise<void> {
    const { serviceBackups } = this.leader
    await this.cluster.awaited(serviceBackups.changeAll({ names: [FILES], set: { settings: { to: '/nas' } } }, 'ada'))
    await this.wait(2)
    await this.cluster.awaited(serviceBackups.run(FILES, 'ada'))
    await this.wait(2)
  }

  async wait(seconds: number, isDone = (): boolean => false): Promise<void> {
    for (let passed = 0; passed < seconds && !isDone(); passed++) await this.cluster.pass(1_000)
  }

  #serverAt(port: number): SimulatedGarage {
    const run = this.#runs.values().find((each) => each.port === port)
    if (!run) throw new Error('the connection was refused')
    return run.server
  }

  /** Servers connect if they have the same secret, and both nodes allow the tunnel. */
  #peersOf(nodeId: string): SimulatedGarage[] {
    const secretOf = (id: string): string | undefined => this.#runs.get(id)?.spec.secrets['p2p.rpc']
    const routesOn = (id: string) => this.cluster.workers.get(id)?.agent?.routesOf(FILES)
    const routes = [0, 1, 2].flatMap((position) => routesOn(nodeId)?.upstream(position) ?? [])
    return routes.flatMap(({ nodeId: other, ticket }) => {
      const isAllowed = other !== nodeId && secretOf(other) === secretOf(nodeId)
      return (isAllowed && routesOn(other)?.hasTicket(nodeId, ticket) && this.#runs.get(other)?.server) || []
    })
  }

  #simulate(nodeId: string, host: StubHost): void {
    const deploy = host.deploy.bind(host)
    const remove = host.remove.bind(host)
    const states = host.states.bind(host)
    host.data.add(FILES)
    host.deploy = async (spec, options) => {
      const hasCopies = Object.keys(spec.uses ?? {}).length > 0
      this.#runs.delete(nodeId)
      if (spec.instances > 0 && !this.cluster.cut.has(nodeId)) {
        const server = new SimulatedGarage(this.cluster.dataOf(nodeId, FILES), hasCopies, () => this.#peersOf(nodeId))
        this.#runs.set(nodeId, { server, spec, port: ++this.#starts })
      }
      // A start that is aborted leaves no server behind.
      await deploy(spec, options).catch((error: unknown) => {
        if (host === this.cluster.host(nodeId)) this.#runs.delete(nodeId)
        throw error
      })
    }
    host.remove = (name) => {
      if (host === this.cluster.host(nodeId)) this.#runs.delete(nodeId)
      return remove(name)
    }
    host.states = () => {
      const port = this.#runs.get(nodeId)?.port ?? 0
      const own = { ports: { admin: port }, startedAtMs: port }
      return states().map((state) => ({ ...state, instances: state.instances.map((each) => ({ ...each, ...own })) }))
    }
  }

  async #perform(nodeId: string, task: BackupTask): Promise<TaskResult> {
    if (task.action === 'stage') return this.#stage(nodeId, this.#backups.find(({ id }) => id === task.id)?.keys ?? [])
    if (task.action !== 'backup') return { backups: this.#backups }

    const keys = this.#runs.get(nodeId)?.server.readable(0) ?? assert.fail('its server is not running')
    this.#backups.unshift({
      id: String(this.#backups.length).padStart(8, '0'),
      time: task.time,
      format: 'objects',
      keys,
    })
    return { backup: this.#backups[0] }
  }

  async #stage(nodeId: string, keys: readonly string[]): Promise<TaskResult> {
    const content = Buffer.from(JSON.stringify(keys))
    const entry = { target: '', mode: 0o700, modifiedMs: 0 }
    const folders = ['garage/', 'garage/meta/', 'garage/blocks/'].map((path) =>
      encodeHeaders({ ...entry, type: '5', path, sizeBytes: 0 }),
    )
    const files = [INDEX_FILE, BLOCKS_FILE].flatMap((path) => [
      encodeHeaders({ ...entry, type: '0', path, sizeBytes: content.length }),
      content,
      Buffer.alloc(paddingOf(content.length)),
    ])

    const data = createServiceData({ files: systemFiles }, { directoryOf: (name) => this.cluster.dataOf(nodeId, name) })
    const incoming = await data.beginImport(FILES)
    await incoming.unpack(Readable.from([Buffer.concat([...folders, ...files, Buffer.alloc(1_024)])]), 0)
    return { copy: await incoming.keep() }
  }
}
