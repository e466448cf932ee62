import assert from 'node:assert/strict'
import { once } from 'node:events'
import { cpSync, existsSync, globSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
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
import type { CommandEvent } from '../../../../src/deploy/contract/service-command.ts'
import { systemFiles } from '../../../../src/platform/index.ts'
import { callMethod, PERSON } from '../../deploy/agent/node.ts'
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
  /** Whether new connections to the servers time out. */
  isOverloaded = false
  readonly #backups: (ServiceBackup & { files: string[] })[] = []
  readonly #paused = new Set<string>()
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
    return Object.keys(this.cluster.running(DB)).find((nodeId) => {
      const { instances = 0, manifest } = this.cluster.host(nodeId).specs.get(DB) ?? {}
      const isSingle = instances > 0 && !manifest?.managedDatabase?.copies
      return this.cluster.agent(nodeId).routesOf(DB)?.admitsApps() ?? isSingle
    })
  }

  /** Whether a commit would be confirmed. */
  get isWritable(): boolean {
    const { primary } = this
    if (primary === undefined || this.#paused.has(primary)) return false
    return !this.#synchronous.has(primary) || this.#standbysOf(primary).length > 0
  }

  /** The coordinator starts again immediately. */
  async cutPower(nodeId: string): Promise<void> {
    if (nodeId === 'c1') return this.cluster.loseCoordinatorsPower()
    this.cluster.cut.add(nodeId)
    await this.cluster.killWorker(nodeId)
  }

  /** Lists the files of the data directory, and of each one that was set aside. */
  copiesOn(nodeId: string): string[][] {
    return globSync(`${this.cluster.dataOf(nodeId, DB)}{,-replaced-*}/`).map((directory) => readdirSync(directory))
  }

  /** Follows the advice to go back to the data that the standbys have set aside. */
  async restoreSetAside(advice: string): Promise<void> {
    if (advice.includes('previous version with --force')) {
      const request = this.request({ db: { database: 'postgres', copies: 3 } })
      Object.assign(request.services[0]?.request ?? assert.fail(), { force: true })
      await this.send(request)
    }
    const { copies } = await this.cluster.awaited(this.leader.orchestrator.unusedData.list(DB))
    await this.cluster.awaited(this.leader.orchestrator.unusedData.restore(DB, copies[0]?.id ?? '', 'ada'))
  }

  /** Sends an archive of these files to a node, as the CLI does. @returns the exit code, unless the node is lost */
  async importOn(nodeId: string, files: readonly string[]): Promise<number | undefined> {
    await this.cluster.onCall('deploy_agent/import_data', nodeId)
    if (this.cluster.cut.has(nodeId)) return undefined

    const { service } = this.cluster.agent(nodeId)
    const events = await callMethod(service, 'import_data', { service_name: DB }, PERSON)
    for await (const event of events as AsyncIterable<CommandEvent>) {
      if (this.cluster.cut.has(nodeId)) break
      if (event.exit_code !== undefined) return event.exit_code
      if (event.run === undefined) continue

      const input = { run: event.run, offset: 0, data: archiveOf(files).toString('base64'), is_last: true }
      await callMethod(service, 'give_command_input', input, PERSON)
    }
    return undefined
  }

  filesOn(nodeId: string): string[] {
    const directory = this.cluster.dataOf(nodeId, DB)
    return existsSync(directory) ? readdirSync(directory) : []
  }

  /** Stores a row on the primary and its streaming standbys. */
  commit(row: string): void {
    const primary = this.primary ?? assert.fail(JSON.stringify(this.cluster.orchestrator.get(DB).replication))
    this.#write(primary, row)
    this.#stream(primary)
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

  /** Sends each streaming standby the rows that it lacks. @returns those standbys */
  #stream(primary: string): string[] {
    const standbys = this.#standbysOf(primary)
    for (const nodeId of standbys) {
      const missing = new Set(this.filesOn(primary)).difference(new Set(this.filesOn(nodeId)))
      for (const row of missing) this.#write(nodeId, row)
    }
    return standbys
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
        if (!spec.uses?.['p2p-primary']) this.#synchronous.delete(nodeId)
      }
      return deploy(spec, options)
    }
    host.whileStopped = async (_name, work) => {
      this.#paused.add(nodeId)
      await work().finally(() => this.#paused.delete(nodeId))
      starts++
      return undefined
    }
    host.states = () => {
      const own = { ports: { sql: Number(nodeId.slice(1)) }, pid: starts }
      return states().map((state) => ({ ...state, instances: state.instances.map((each) => ({ ...each, ...own })) }))
    }
    host.runCommand = async (_name, command) => {
      mkdirSync(this.cluster.dataOf(nodeId, DB), { recursive: true })
      if (command.args.join(' ').endsWith("'clone'")) await this.#clone(nodeId)
      // A server that was running when the machine lost power has not shut down cleanly.
      const isDemoted = command.args.join(' ').includes("'demote'") && starts > 0
      if (isDemoted) this.#write(nodeId, STANDBY)
      const output = Readable.from(isDemoted ? [Buffer.from('demoted')] : [])
      command.takeOutput(output, Readable.from([]))
      await once(output, 'end')
      return { code: 0, signal: null }
    }
  }

  async #clone(nodeId: string): Promise<void> {
    await this.beforeClone()
    await this.cluster.onCall('postgres/clone', nodeId)
    const primary = this.#upstreamOf(nodeId)
    if (primary === undefined) throw new Error('the primary does not respond')
    cpSync(this.cluster.dataOf(primary, DB), this.cluster.dataOf(nodeId, DB), { recursive: true })
    this.#write(nodeId, STANDBY)
  }

  #serverOn(nodeId: string): ServerConnection {
    if (this.isOverloaded) throw new Error('it does not respond')
    return {
      inspect: async () => ({
        identity: 'shop',
        isPrimary: !this.filesOn(nodeId).includes(STANDBY),
        isStreaming: this.#upstreamOf(nodeId) !== undefined,
        isSynchronous: this.#synchronous.has(nodeId),
        offset: 0,
        standbys: this.#stream(nodeId).map((id) => ({ name: standbyName(id), offset: 0, lagBytes: 0, lagMs: 0 })),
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
    const incoming = await data.beginImport(DB)
    await incoming.unpack(Readable.from([archiveOf(files)]), 0)
    return { copy: await incoming.keep() }
  }
}

function archiveOf(files: readonly string[]): Buffer {
  const entry = { type: '0', target: '', mode: 0o600, sizeBytes: 0, modifiedMs: 0 } as const
  return Buffer.concat([...files.map((path) => encodeHeaders({ ...entry, path })), Buffer.alloc(1_024)])
}
