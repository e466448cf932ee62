import assert from 'node:assert/strict'
import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import type { BackupTask, TaskEvent } from '../../../../src/backups/contract/backup-task.ts'
import type { ServiceBackup } from '../../../../src/backups/contract/service-backups.ts'
import { encodeHeaders } from '../../../../src/data/directories/tar-format.ts'
import { createServiceData } from '../../../../src/data/index.ts'
import type { ProjectRequest } from '../../../../src/deploy/contract/project.ts'
import type { Host } from '../../../../src/gateway/contract/gateway-admin.ts'
import { parseHost } from '../../../../src/gateway/host-name.ts'
import { planHosts } from '../../../../src/gateway/hosts/index.ts'
import { systemFiles } from '../../../../src/platform/index.ts'
import type { ServiceSpec } from '../../../../src/runtime/index.ts'
import { type Project, type Version, works } from '../../../support/projects/project-model.ts'
import type { StubHost } from '../agent/stub-host.ts'
import { servePages } from '../agent/web-host.ts'
import { Cluster } from './cluster.ts'

export const HOST = 'shop.example'

export const commitOf = (code: number): string => String(code).padStart(7, '0')

/** The project of `project-model.ts` on a simulated cluster. Its database is one file, whose name is the schema. */
export class ModelledShop {
  readonly cluster = new Cluster()
  /** Newest first. */
  readonly backups: (ServiceBackup & { schema: number })[] = []
  /** Each run of the release command, with the schema that it found. */
  readonly releases: { code: number; schema: number }[] = []

  get leader() {
    return this.cluster.coordinator ?? assert.fail('no leader')
  }

  async start(): Promise<void> {
    const perform = (task: BackupTask) => this.#backupTask(task)
    this.cluster.scansDisks = true
    this.cluster.onHost = (_, host) => this.#simulate(host)
    this.cluster.backupTask = async function* (_, task) {
      yield await perform(task as BackupTask)
    }
    await this.cluster.startCoordinator()
    await this.cluster.startWorker('w1')
  }

  /** Reads the project from the node's processes, its disk and the routed hosts. */
  observe(): Project {
    const { hosts } = this.cluster
    const service = hosts.get(HOST)?.service ?? ''
    const project = this.seenBy(this.cluster.host('w1').specs.get(service) ?? assert.fail(`${service} does not run`))
    const routed = [...hosts.values()].filter((each) => each.host !== HOST && each.service === service)
    return { ...project, addedHosts: routed.map(({ host }) => host) }
  }

  seenBy({ name, version, env, projectEnv, secrets }: ServiceSpec): Project {
    const worker = this.cluster.host('w1').specs.get('shop-worker')
    return {
      web: {
        code: Number.parseInt(version),
        name: name === 'shop-web' ? 'web' : 'app',
        setting: env?.['SETTING'] ?? '',
      },
      workerCode: Number.parseInt(worker?.version ?? ''),
      variable: projectEnv?.['VARIABLE'] ?? '',
      secret: secrets['KEY'] ?? '',
      override: env?.['OVERRIDE'] ?? '',
      addedHosts: [],
      schema: this.#schema(),
    }
  }

  /** Returns what the CLI would send for a version. As in a real bundle, the file's settings are part of the digest. */
  requestFor({ code, name, setting }: Version): ProjectRequest {
    const service = (key: string, major: number, settings: object, variant = '') => {
      const artifact = `${major}${variant}-${key}`
      this.cluster.uploaded.set(artifact, { service: `shop-${key}`, version: `${major}.0.0`, manifest: {} })
      return {
        service: `shop-${key}`,
        request: { artifact, placement: { labels: { node: 'w1' } }, healthyMs: 1_000, ...settings },
      }
    }
    const client = { secrets: { KEY: 'shop/key' }, dependsOn: [{ service: 'shop-db', healthy: true }] }
    const web = service(name, code, { ...client, env: { SETTING: setting }, release: 'migrate' }, setting)
    const services = [service('db', 1, {}), service('worker', code, client), { ...web, hosts: [{ host: HOST }] }]
    return { project: 'shop', rights: 'admin', isComplete: true, source: { commit: commitOf(code) }, services }
  }

  /** Plans a request with its hosts, as the API does. */
  async plan(request: ProjectRequest) {
    const { projects } = this.leader
    const hosts = [...this.cluster.hosts.values()].map(({ host, service }) => ({ ...parseHost(host), service }) as Host)
    const needs: Parameters<typeof planHosts>[0] = {
      projects,
      zones: undefined,
      admin: { hosts: () => hosts, setHost: async (change) => change as Host },
      permissions: {
        permittedChange: async ({ host, service }) => ({ ...parseHost(host), service }) as Host,
        yieldingServices: () => [],
        removalObstacle: () => undefined,
      },
    }
    const { plan, steps } = await planHosts(needs, request, await this.cluster.awaited(projects.plan(request)))
    return { plan, rows: plan.comparison, begin: () => projects.deploy(request, steps, 'ada') }
  }

  async backUp(): Promise<void> {
    await this.cluster.awaited(this.leader.serviceBackups.startAll({ names: ['shop-db'], action: 'run' }, 'ada'))
    await this.settle()
  }

  /** Waits until nothing is changing any more. */
  async settle(): Promise<void> {
    for (let round = 0; round < 300; round++) {
      await this.cluster.pass(2_000)
      const all = [...this.leader.operations.list(), ...this.leader.orchestrator.list().map(({ rollout }) => rollout)]
      if (all.every((each) => each?.state !== 'running')) return
    }
    assert.fail(`It never ends: ${JSON.stringify(this.leader.operations.list()[0])}`)
  }

  #schema(): number {
    const directory = this.cluster.dataOf('w1', 'shop-db')
    return existsSync(directory) ? Number(readdirSync(directory).join()) : 0
  }

  #simulate(host: StubHost): void {
    const { clock, workers } = this.cluster
    host.data.add('shop-db')
    servePages(host, {
      clock,
      plan: () => workers.get('w1')?.agent?.plan(),
      statusOf: (spec) => (works(this.seenBy(spec)) ? 200 : 500),
    })

    const runCommand = host.runCommand.bind(host)
    host.runCommand = (name, command, spec?: ServiceSpec) => {
      const code = Number.parseInt(spec?.version ?? '')
      this.releases.push({ code, schema: this.#schema() })

      const directory = this.cluster.dataOf('w1', 'shop-db')
      rmSync(directory, { recursive: true, force: true })
      mkdirSync(directory, { recursive: true })
      writeFileSync(join(directory, String(code)), '')
      return runCommand(name, command)
    }
  }

  async #backupTask(task: BackupTask): Promise<TaskEvent> {
    if (task.action === 'backup') {
      const id = String(this.backups.length).padStart(8, '0')
      const backup = { id, time: task.time, format: 'files' as const, schema: this.#schema() }
      this.backups.unshift(backup)
      return { result: { backup } }
    }
    if (task.action !== 'stage') return { result: { backups: this.backups } }

    const data = createServiceData({ files: systemFiles }, { directoryOf: (name) => this.cluster.dataOf('w1', name) })
    const path = String(this.backups.find(({ id }) => id === task.id)?.schema)
    const header = encodeHeaders({ type: '0', path, target: '', mode: 0o600, sizeBytes: 0, modifiedMs: 0 })
    const incoming = await data.beginImport(task.directory)
    await incoming.unpack(Readable.from([header, Buffer.alloc(1_024)]), 0)
    return { result: { copy: await incoming.keep() } }
  }
}
