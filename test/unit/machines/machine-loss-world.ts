import assert from 'node:assert/strict'
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { serverLabels } from '../../../src/base/services/databases.ts'
import type { BackupTask, TaskEvent } from '../../../src/backups/contract/backup-task.ts'
import type { ServiceBackup } from '../../../src/backups/contract/service-backups.ts'
import { encodeHeaders } from '../../../src/data/directories/tar-format.ts'
import { createServiceData } from '../../../src/data/index.ts'
import { systemFiles } from '../../../src/platform/index.ts'
import { ClusterProblems } from '../../../src/telemetry/problems/cluster-problems.ts'
import type { GeneratedProject } from '../../support/generated-projects.ts'
import { PERSON } from '../deploy/agent/node.ts'
import { Shop, type ShopFile } from '../deploy/coordinator/shop-file.ts'

export const MEMORY_MB = 7_629
const ROWS = 'rows'

/** A simulated cluster with generated projects. The coordinator, the agents and the data directories are real; processes and restic are not. */
export class LossWorld extends Shop {
  /** The backups that hold the rows, by destination and name. */
  readonly #repositories = new Map<string, (ServiceBackup & { hasRows: boolean })[]>()
  readonly #jobs = new Set<string>()
  /** When each job last ran on a node that had a network. */
  readonly #ranAtMs = new Map<string, number>()
  #backups = 0

  override async start(): Promise<void> {
    const perform = (nodeId: string, task: unknown) => this.#restic(nodeId, task as BackupTask)
    this.cluster.backupTask = async function* (nodeId, task) {
      yield await perform(nodeId, task)
    }
    this.onChange = () => this.#noteJobs()
    await super.start()
    await this.addWorker()
  }

  get workers(): string[] {
    return [...this.cluster.workers].flatMap(([nodeId, { agent }]) =>
      agent && !this.cluster.cut.has(nodeId) ? nodeId : [],
    )
  }

  async addWorker(): Promise<void> {
    await this.cluster.startWorker(`w${this.cluster.workers.size + 1}`, serverLabels(['redis:15']))
  }

  /** A simulated job ends as soon as it has started. */
  #noteJobs(): void {
    for (const nodeId of this.workers)
      for (const name of this.#jobs)
        if (this.cluster.host(nodeId).specs.has(name)) this.#ranAtMs.set(name, this.cluster.clock.nowMs())
  }

  async #restic(nodeId: string, task: BackupTask): Promise<TaskEvent> {
    if (!('repository' in task)) return { result: {} }
    const { to, name } = task.repository
    if (!this.#isReachable(to)) return { failure: `${to} does not respond` }
    if (task.action === 'backup' && !existsSync(this.cluster.dataOf(nodeId, task.directory))) return { result: {} }
    const backups = this.#repositories.get(`${to} ${name}`) ?? []
    if (task.action === 'backup') {
      const id = String(++this.#backups).padStart(8, '0')
      const backup = { id, time: task.time, format: 'files' as const, hasRows: this.hasRows(nodeId, task.directory) }
      this.#repositories.set(`${to} ${name}`, [backup, ...backups])
      return { result: { backup } }
    }
    if (task.action !== 'stage') return { result: { backups } }
    const backup = backups.find(({ id }) => id === task.id)
    if (!backup) return { failure: `${to} has no backup ${task.id}` }
    const data = createServiceData({ files: systemFiles }, { directoryOf: (each) => this.cluster.dataOf(nodeId, each) })
    const path = backup.hasRows ? ROWS : 'nothing'
    const header = encodeHeaders({ type: '0', path, target: '', mode: 0o600, sizeBytes: 0, modifiedMs: 0 })
    const incoming = await data.beginImport(task.directory)
    await incoming.unpack(Readable.from([header, Buffer.alloc(1_024)]), 0)
    return { result: { copy: await incoming.keep() } }
  }

  #isReachable(to: string): boolean {
    return !to.startsWith('node:') || ['c1', ...this.workers].includes(to.slice('node:'.length))
  }

  /** Whether a repository outside a node really holds a directory's rows. */
  isBackedUp(name: string, outside: string): boolean {
    return [...this.#repositories].some(([key, backups]) => {
      const [to = '', own] = key.split(' ')
      return own === name && to !== `node:${outside}` && this.#isReachable(to) && backups[0]?.hasRows
    })
  }

  hasRows(nodeId: string, name: string): boolean {
    const directory = this.cluster.dataOf(nodeId, name)
    return existsSync(directory) && readdirSync(directory).includes(ROWS)
  }

  /** Returns the node on which each data directory of production is in use. */
  directories(): Map<string, string> {
    const found = new Map<string, string>()
    for (const nodeId of this.workers)
      for (const { name, volumes = {}, callsOnly } of this.cluster.host(nodeId).specs.values()) {
        if (callsOnly) continue
        if (this.cluster.host(nodeId).data.has(name)) found.set(name, nodeId)
        for (const { directory } of Object.values(volumes)) found.set(directory, nodeId)
      }
    return found
  }

  writeRows(): void {
    for (const [name, nodeId] of this.directories()) {
      mkdirSync(this.cluster.dataOf(nodeId, name), { recursive: true })
      writeFileSync(join(this.cluster.dataOf(nodeId, name), ROWS), '')
    }
  }

  /** Lists the services that have a process on a node with a network, and the jobs that have run there lately. */
  serving(): string[] {
    const states = this.workers.flatMap((nodeId) => this.cluster.host(nodeId).states())
    const isRunning = (service: string): boolean =>
      this.#jobs.has(service)
        ? this.cluster.clock.nowMs() - (this.#ranAtMs.get(service) ?? Number.NEGATIVE_INFINITY) < 65_000
        : states.some(({ name, instances }) => name === service && instances.some(({ state }) => state === 'running'))
    return this.services().filter(isRunning)
  }

  services(): string[] {
    return this.cluster.orchestrator
      .list()
      .map(({ deployment }) => deployment.service)
      .sort()
  }

  /** @returns false if the cluster has no room for it */
  async deployProject({ name, services }: GeneratedProject, preview?: string): Promise<boolean> {
    const project = preview === undefined ? name : `${name}-preview-${preview}`
    const file: ShopFile = {}
    for (const { key, isDatabase, hasVolume, isSingleton = false, needsDatabase } of services)
      file[key] = {
        isSingleton,
        ...(isDatabase && { database: 'redis' }),
        ...(hasVolume && { volumes: ['uploads'] }),
        ...(needsDatabase === 'uses' && { url: 'db' }),
      }
    const request = this.request(file, {
      project,
      ...(preview !== undefined && { preview: { project: name, name: preview } }),
    })
    for (const [index, { key, count, memoryShare, isJob, needsDatabase }] of services.entries()) {
      if (isJob) this.#jobs.add(`${project}-${key}`)
      Object.assign(request.services[index]?.request ?? assert.fail(), {
        count,
        reserve: { memoryMb: Math.floor(memoryShare * MEMORY_MB), cpus: 0 },
        ...(isJob && { job: { kind: 'cron', schedule: '* * * * *', timeZone: 'UTC', retries: 0 } }),
        ...(needsDatabase === 'depends-on' && { dependsOn: [{ service: `${project}-db`, healthy: true }] }),
      })
    }
    const confined = this.leader.previews.confine(request)
    if (/Cannot place/.test(JSON.stringify(await this.cluster.awaited(this.leader.projects.plan(confined)))))
      return false
    const id = await this.send(confined)
    assert.equal(await this.ended(id), 'succeeded', this.leader.operations.get(id ?? 0)?.message ?? '')
    return true
  }

  /** Returns the problems that `p2p status` lists. */
  problems(): ReturnType<ClusterProblems['list']>['all'] {
    const { machine, vault, members, orchestrator } = this.cluster
    return new ClusterProblems({
      clock: machine.clock(),
      store: vault.store,
      membership: members,
      deployments: orchestrator,
      serviceBackups: this.leader.serviceBackups,
      isRevoked: () => false,
      findings: () => [],
    }).list().all
  }

  /** Does what the CLI would do. @throws if the command is refused or fails */
  async run(words: readonly string[]): Promise<void> {
    const { orchestrator, operations, serviceBackups } = this.leader
    const [verb = '', name = '', ...rest] = words[0] === 'backups' ? words.slice(1) : words
    const value = rest[1] ?? ''
    const names = serviceBackups
      .list()
      .flatMap((each) => (each.name === name || each.services.includes(name) ? each.name : []))
    const commands: Record<string, () => unknown> = {
      restore: () => operations.restore({ name, node: value }, 'ada'),
      set: () => {
        if (rest.length === 0) return serviceBackups.applyDefault(name, 'ada')
        const settings = {
          to: value === 'DESTINATION' ? '/nas' : value,
          ...(rest.includes('--live') && { live: true }),
        }
        return serviceBackups.changeAll({ names, set: { settings } }, 'ada')
      },
      run: () => serviceBackups.run(name, 'ada'),
      move: () => orchestrator.move(name, { to: rest[0] ?? '', withoutData: value === '--without-data' }, 'ada'),
      call: () => this.cluster.call(name, Object.fromEntries(rest.map((pair) => pair.split('='))), PERSON),
      drain: () => operations.drain(name, 'ada'),
      undrain: () => operations.undrain(name, 'ada'),
    }
    const all = (): { id: string | number; state: string }[] =>
      verb === 'set' || verb === 'run'
        ? names.flatMap((each) => serviceBackups.get(each).operations)
        : operations.list()
    const known = new Set(all().map(({ id }) => id))
    const started = () => all().filter(({ id }) => !known.has(id))
    await this.cluster.awaited(Promise.try(commands[verb] ?? assert.fail(`Unknown advice: ${words.join(' ')}`)))
    for (let round = 0; started().some(({ state }) => state === 'running'); round++) {
      assert.ok(round < 300, `It never ends: ${JSON.stringify(started())}`)
      await this.cluster.pass(2_000)
    }
    // A drain reports a failure if something fits nowhere else.
    if (verb !== 'drain')
      assert.deepEqual(
        started().filter(({ state }) => state === 'failed'),
        [],
      )
    await this.wait(10)
  }

  async wait(seconds: number): Promise<void> {
    for (let passed = 0; passed < seconds; passed += 5) await this.cluster.pass(5_000)
  }
}
