import assert from 'node:assert/strict'
import { once } from 'node:events'
import { cpSync, existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import type { TestContext } from 'node:test'
import type { BackupTask, TaskResult } from '../../../../src/backups/contract/backup-task.ts'
import type { ServiceBackup } from '../../../../src/backups/contract/service-backups.ts'
import { serverLabels } from '../../../../src/base/services/databases.ts'
import { encodeHeaders } from '../../../../src/data/directories/tar-format.ts'
import { createServiceData } from '../../../../src/data/index.ts'
import { serverOf } from '../../../../src/databases/engines/engines.ts'
import { type ServerConnection, standbyName } from '../../../../src/databases/engines/replication.ts'
import { systemFiles } from '../../../../src/platform/index.ts'
import type { StubHost } from '../../deploy/agent/stub-host.ts'
import { Shop } from '../../deploy/coordinator/shop-file.ts'

export const DB = 'shop-db'
const STANDBY = 'standby.signal'

/**
 * A project whose PostgreSQL can have copies. The coordinator, the agents and the data directories are real. The
 * simulated server stores each row as a file, beside one that names its version.
 */
export class CopiedShop extends Shop {
  /** Awaited by each clone, after the standby has set its data aside. */
  beforeClone: () => Promise<void> = async () => {}
  readonly #backups: (ServiceBackup & { files: string[] })[] = []
  readonly #synchronous = new Set<string>()

  static async create(t: TestContext, workers = 3): Promise<CopiedShop> {
    const shop = new CopiedShop()
    const { cluster } = shop
    t.after(() => cluster.stop())
    const replication = serverOf('postgres').replication ?? assert.fail()
    t.mock.method(replication, 'connect', async ({ port }: { port: number }) => shop.#serverOn(`w${port}`))
    cluster.scansDisks = true
    cluster.onHost = (nodeId, host) => shop.#simulate(nodeId, host)
    cluster.backupTask = async function* (nodeId, task) {
      yield { result: await shop.#perform(nodeId, task as BackupTask) }
    }

    await cluster.startCoordinator()
    for (let i = 0; i < workers; i++) await shop.startWorker()
    return shop
  }

  async startWorker(nodeId = `w${this.cluster.workers.size + 1}`): Promise<void> {
    await this.cluster.startWorker(nodeId, serverLabels(['postgres:15', 'postgres:16']))
  }

  /** The node whose copy admits apps. */
  get primary(): string | undefined {
    return [...this.cluster.workers].find(([, { agent }]) => agent?.routesOf(DB)?.admitsApps())?.[0]
  }

  filesOn(nodeId: string): string[] {
    const directory = this.cluster.dataOf(nodeId, DB)
    return existsSync(directory) ? readdirSync(directory) : []
  }

  /** Stores a row on the primary and its streaming standbys. */
  commit(row: string): void {
    const primary = this.primary ?? assert.fail(JSON.stringify(this.cluster.orchestrator.get(DB).replication))
    for (const nodeId of [primary, ...this.#standbysOf(primary)]) this.#write(nodeId, row)
  }

  async backUp(): Promise<void> {
    const { serviceBackups } = this.leader
    await this.cluster.awaited(serviceBackups.changeAll({ names: [DB], set: { settings: { to: '/nas' } } }, 'ada'))
    await this.wait(2)
    await this.cluster.awaited(serviceBackups.run(DB, 'ada'))
    await this.wait(2)
  }

  async wait(seconds: number, isDone = (): boolean => false): Promise<void> {
    for (let passed = 0; passed < seconds && !isDone(); passed++) await this.cluster.pass(1_000)
  }

  #write(nodeId: string, file: string): void {
    mkdirSync(this.cluster.dataOf(nodeId, DB), { recursive: true })
    writeFileSync(join(this.cluster.dataOf(nodeId, DB), file), '')
  }

  #upstreamOf(nodeId: string): string | undefined {
    const routesOn = (id: string) => this.cluster.workers.get(id)?.agent?.routesOf(DB)
    const route = routesOn(nodeId)?.upstream()
    return route && routesOn(route.nodeId)?.admitsStandby(nodeId, route.ticket) ? route.nodeId : undefined
  }

  #standbysOf(primary: string): string[] {
    const running = Object.keys(this.cluster.running(DB))
    return running.filter((nodeId) => this.#upstreamOf(nodeId) === primary)
  }

  #simulate(nodeId: string, host: StubHost): void {
    const deploy = host.deploy.bind(host)
    const states = host.states.bind(host)
    let starts = 0
    host.data.add(DB)
    host.deploy = async (spec, options) => {
      const version = `version-${spec.manifest.managedDatabase?.version}`
      if (spec.name === DB && spec.instances > 0) {
        if (this.filesOn(nodeId).length === 0) this.#write(nodeId, version)
        if (!this.filesOn(nodeId).includes(version)) throw new Error('its data is of another version')
        if (!host.specs.has(DB)) starts++
      }
      return deploy(spec, options)
    }
    host.states = () => {
      const own = { ports: { sql: Number(nodeId.slice(1)) }, pid: starts }
      return states().map((state) => ({ ...state, instances: state.instances.map((each) => ({ ...each, ...own })) }))
    }
    host.runCommand = async (_name, command) => {
      mkdirSync(this.cluster.dataOf(nodeId, DB), { recursive: true })
      if (command.args.join(' ').endsWith("'clone'")) await this.#clone(nodeId)
      const output = Readable.from([])
      command.takeOutput(output, Readable.from([]))
      await once(output, 'end')
      return { code: 0, signal: null }
    }
  }

  async #clone(nodeId: string): Promise<void> {
    await this.beforeClone()
    const primary = this.#upstreamOf(nodeId)
    if (primary === undefined) throw new Error('the primary does not respond')
    cpSync(this.cluster.dataOf(primary, DB), this.cluster.dataOf(nodeId, DB), { recursive: true })
    this.#write(nodeId, STANDBY)
  }

  #serverOn(nodeId: string): ServerConnection {
    return {
      inspect: async () => ({
        identity: 'shop',
        isPrimary: !this.filesOn(nodeId).includes(STANDBY),
        isStreaming: this.#upstreamOf(nodeId) !== undefined,
        isSynchronous: this.#synchronous.has(nodeId),
        offset: 0,
        standbys: this.#standbysOf(nodeId).map((id) => ({ name: standbyName(id), offset: 0, lagBytes: 0, lagMs: 0 })),
      }),
      survey: async () => ({ dataBytes: 1, unloggedTables: [] }),
      finalPosition: async () => ({ timeline: 1, offset: this.filesOn(nodeId).length }),
      oldestOffset: async () => 0,
      promote: async () => rmSync(join(this.cluster.dataOf(nodeId, DB), STANDBY)),
      setSynchronous: async (isOn) => void (isOn ? this.#synchronous.add(nodeId) : this.#synchronous.delete(nodeId)),
      keepLogFor: async () => {},
    }
  }

  async #perform(nodeId: string, task: BackupTask): Promise<TaskResult> {
    const files = this.filesOn(nodeId)
    if (task.action === 'stage') return this.#stage(nodeId, this.#backups.find(({ id }) => id === task.id)?.files ?? [])
    if (task.action === 'load_new') return this.#stage(nodeId, files.with(files.indexOf('version-15'), 'version-16'))
    if (task.action !== 'backup') return { backups: this.#backups }

    const id = String(this.#backups.length).padStart(8, '0')
    this.#backups.unshift({ id, time: task.time, format: 'files', files })
    return { backup: this.#backups[0] }
  }

  async #stage(nodeId: string, files: readonly string[]): Promise<TaskResult> {
    const data = createServiceData({ files: systemFiles }, { directoryOf: (name) => this.cluster.dataOf(nodeId, name) })
    const entry = { type: '0', target: '', mode: 0o600, sizeBytes: 0, modifiedMs: 0 } as const
    const headers = files.map((path) => encodeHeaders({ ...entry, path }))
    const incoming = await data.beginImport(DB)
    await incoming.unpack(Readable.from([...headers, Buffer.alloc(1_024)]), 0)
    return { copy: await incoming.keep() }
  }
}
