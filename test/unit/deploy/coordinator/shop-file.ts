import assert from 'node:assert/strict'
import { type DatabaseKind, serverLabels } from '../../../../src/base/services/databases.ts'
import type { ProjectRequest } from '../../../../src/deploy/contract/project.ts'
import type { DeployCoordinator } from '../../../../src/node/coordinator/deploy-coordinator.ts'
import { databaseManifest } from '../../../../src/databases/engines/manifest.ts'
import type { ServiceSpec } from '../../../../src/runtime/index.ts'
import { parseManifest } from '../../../../src/service/index.ts'
import { Readable } from 'node:stream'
import { once } from 'node:events'
import type { StubHost } from '../agent/stub-host.ts'
import { Cluster } from './cluster.ts'

const NET = { net: true, childProcess: false, read: [], write: [] }
const NO_HOSTS = { first: [], last: [], removed: [], owned: [] }

/** The keys of a service in p2p.yaml that decide which data it has. */
export interface ShopService {
  name?: string
  database?: DatabaseKind
  databaseName?: string
  version?: string
  copies?: 3
  /** The key of the database that its variable DB names. */
  url?: string
  /** `NAME` or `NAME=OLD`. The variable FILES, or the mount /0, names the first. */
  volumes?: string[]
  hasData?: boolean
  isContainer?: boolean
  isSingleton?: boolean
  startEmpty?: string[]
}
export type ShopFile = Record<string, ShopService>

/** A project with simulated databases, which is deployed as the CLI would deploy its file. */
export class Shop {
  readonly cluster = new Cluster()
  /** The databases that have tables. */
  readonly filled = new Set<string>()
  /** The passwords that each database accepts, by user. */
  readonly logins = new Map<string, Map<string, string>>()
  /** Whether a start of a service, or the call `add` or `apply` of a database, fails. */
  fails: (what: string) => boolean = () => false
  /** Called after every start of a service and every change of a login. */
  onChange: () => void = () => {}
  readonly #applied = new Map<string, string>()
  readonly #bundles = new Map<string, string>()

  get leader(): DeployCoordinator {
    return this.cluster.coordinator ?? assert.fail('no leader')
  }

  async start(): Promise<void> {
    this.cluster.scansDisks = true
    this.cluster.onHost = (_, host) => this.#simulate(host)
    await this.cluster.startCoordinator()
    for (const nodeId of ['w1', 'w2'])
      await this.cluster.startWorker(nodeId, {
        ...serverLabels(['postgres:15', 'mariadb:15', 'redis:15']),
        engine: 'linux/amd64',
      })
  }

  specs(): ServiceSpec[] {
    return [...this.cluster.workers.values()].flatMap(({ host }) => [...host.specs.values()])
  }

  #simulate(host: StubHost): void {
    const deploy = host.deploy.bind(host)
    const apply = ({ name, secrets }: ServiceSpec): void => {
      this.#applied.set(name, JSON.stringify(secrets))
      this.logins.set(name, new Map([[secrets['app.user'] ?? '', secrets['app.password'] ?? '']]))
    }
    host.deploy = async (spec, options) => {
      if (this.fails(spec.name)) throw new Error('it crashes')
      const { artifact } = this.cluster.coordinator?.orchestrator.list([spec.name])[0]?.deployment ?? {}
      if (artifact?.endsWith('data')) host.data.add(spec.name)
      await deploy(spec, options)
      // The health check of a database makes its accounts match new secrets.
      if (spec.secrets?.['app.user'] && this.#applied.get(spec.name) !== JSON.stringify(spec.secrets)) apply(spec)
      this.onChange()
    }
    host.runCommand = async (name, command) => {
      const [, call = ''] = /'(add|apply|facts)'$/.exec(command.args.join(' ')) ?? []
      const { P2P_NEW_USER: user = '', P2P_NEW_PASSWORD: password = '' } = command.env ?? {}
      if (this.fails(call)) throw new Error('the server does not respond')
      if (call === 'add') this.logins.get(name)?.set(user, password)
      if (call === 'apply') apply(host.specs.get(name) ?? assert.fail())
      this.onChange()
      const facts = `version=15\nsize_bytes=1\nconnections=1\nconnections_max=9\nis_empty=${!this.filled.has(name)}\n`
      const output = Readable.from(call === 'facts' ? [Buffer.from(facts)] : [])
      command.takeOutput(output, Readable.from([]))
      await once(output, 'end')
      return { code: 0, signal: null }
    }
  }

  request(file: ShopFile, more: Partial<ProjectRequest> = {}): ProjectRequest {
    const { project = 'shop' } = more
    const nameOf = (key: string): string => file[key]?.name ?? `${project}-${key}`
    const services = Object.entries(file).map(([key, keys]): ProjectRequest['services'][number] => {
      const { database, url, startEmpty } = keys
      const [admin, user, password] = ['admin-password', 'user', 'password'].map(
        (role) => `${project}/${url ?? key}.${role}`,
      ) as [string, string, string]
      const volumes = Object.fromEntries(
        (keys.volumes ?? []).map((text) => [text.replace(/=.*/, ''), text.replace(/.*=/, '')]),
      )
      return {
        service: nameOf(key),
        startEmpty,
        generatedSecrets: database && [
          { name: admin, length: 40 },
          { name: user, value: 'app_1' },
          { name: password, length: 40 },
        ],
        request: {
          artifact: this.#upload(nameOf(key), keys, Object.keys(volumes)),
          placement: { labels: { role: 'worker' } },
          healthyMs: 1_000,
          granted: NET,
          volumes,
          ...(database && { secrets: { 'admin.password': admin, 'app.user': user, 'app.password': password } }),
          ...(url && { secrets: { user, password }, uses: { [url]: `${nameOf(url)}:sql` } }),
        },
      }
    })
    return { project, services, isComplete: true, rights: 'admin', ...more }
  }

  #upload(service: string, keys: ShopService, volumes: string[]): string {
    const { database: kind, databaseName: name = 'app', version = '15', copies, url, hasData, isContainer } = keys
    const options = { name, portName: 'sql', isAdopted: false, hasOwnImage: false, memoryMb: 0, settings: [] }
    const env = {
      ...(url && { DB: `{uses:${url}}` }),
      ...(hasData && { DATA: '{data}' }),
      ...(volumes[0] && { FILES: `{volume:${volumes[0]}}` }),
    }
    const written = kind
      ? databaseManifest({ ...options, kind, version, copies, form: 'program' })
      : isContainer
        ? {
            kind: 'container',
            container: { image: 'app', volumes: Object.fromEntries(volumes.map((each, index) => [`/${index}`, each])) },
          }
        : { exec: { command: 'app', env }, ...(keys.isSingleton && { singleton: true }) }
    const content = JSON.stringify([service, written])
    const digest = this.#bundles.get(content) ?? `${this.#bundles.size}-${kind || hasData ? 'data' : 'plain'}`
    this.#bundles.set(content, digest)
    this.cluster.uploaded.set(digest, {
      service,
      version: '0.0.0',
      kind: isContainer && !kind ? 'container' : 'exec',
      manifest: parseManifest({ ...written, permissions: NET }),
    })
    return digest
  }

  /** @returns the operation's ID, if anything changes */
  async send(request: ProjectRequest): Promise<number | undefined> {
    return (await this.cluster.awaited(this.leader.projects.deploy(request, NO_HOSTS, 'ada'))).operation?.id
  }

  async deploy(file: ShopFile, more?: Partial<ProjectRequest>): Promise<void> {
    const id = await this.send(this.request(file, more))
    assert.equal(await this.ended(id), 'succeeded', this.leader.operations.get(id ?? 0)?.message ?? '')
  }

  /** @returns the operation's final state */
  async ended(id: number | undefined): Promise<string> {
    const stateOf = (): string => this.leader.operations.get(id ?? 0)?.state ?? 'succeeded'
    const isRolling = (): boolean =>
      this.cluster.orchestrator.list().some(({ rollout }) => rollout?.state === 'running')
    for (let round = 0; stateOf() === 'running' || isRolling(); round++) {
      assert.ok(round < 200, 'it never ends')
      await this.cluster.pass(round < 20 ? 1_000 : 20_000)
    }
    return stateOf()
  }
}
