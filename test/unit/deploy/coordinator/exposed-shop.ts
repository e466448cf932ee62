import type { TestContext } from 'node:test'
import { codeOf } from '../../../../src/base/errors.ts'
import type { ProjectRequest, RequestedService } from '../../../../src/deploy/contract/project.ts'
import type { ServiceSpec } from '../../../../src/runtime/index.ts'
import { parseManifest } from '../../../../src/service/index.ts'
import { type Exposure, harmsOf } from '../../../support/projects/project-model.ts'
import { CopiedShop, DB } from '../../databases/replication/copied-shop.ts'

export const CALLER = { project: 'shop', rights: 'admin' } as const
export const WEB = 'shop-web'
export const FILES = 'shop-files'
/** It changes with everything else, starts last, and can be made to fail. */
export const MAILER = 'shop-mailer'

/** The project's file. A service's major version is the newest format of its data that it understands. */
export interface ExposedFile {
  schema: number
  fileFormat: number
  /** Changes the code of the web app and the mailer. */
  commit: number
  copies?: 3
  hasUploads?: boolean
  mayReadPrices: boolean
}

/** A simulated project with a migrating web app, a service that converts its volume, and a database that can have copies. */
export class ExposedShop {
  readonly shop: CopiedShop
  file: ExposedFile = { schema: 1, fileFormat: 1, commit: 1, mayReadPrices: true }
  /** What the model's rule says about each start that no user has asked for. */
  readonly harms: string[] = []
  readonly #formats = new Map([
    [WEB, 0],
    [FILES, 0],
  ])
  /** The release command creates a table for each of these, which the variable PLUGINS lists. */
  #plugins = ''
  #isAutomatic = false

  private constructor(shop: CopiedShop) {
    this.shop = shop
  }

  static async open(t: TestContext): Promise<ExposedShop> {
    const exposed = new ExposedShop(await CopiedShop.create(t))
    exposed.#observe()

    const { secrets, projects } = exposed.shop.leader
    await secrets.set('shop/key', 'first', 'ada')
    const variables = [
      { name: 'DATABASE_URL', value: 'postgres://app:first@{uses:db}/first' },
      { name: 'TOKEN', value: 'first', isSecret: true },
    ]
    await projects.variables.change({ ...CALLER, variables, authorise: () => {} }, 'ada')
    await exposed.finish(exposed.deploy({}))
    return exposed
  }

  get latest() {
    return this.shop.leader.projects.revisions('shop')[0]!
  }

  deploy(edit: Partial<ExposedFile>, more?: Partial<ProjectRequest>): Promise<unknown> {
    this.file = { ...this.file, commit: this.file.commit + 1, ...edit }
    return this.shop.send({ ...this.#request(), ...more })
  }

  /** Gives a service and the mailer new images. That of the service understands a newer format. */
  update(service: string): Promise<unknown> {
    const { leader, cluster } = this.shop
    const updates = [service, MAILER].map((each) => {
      const { artifact: from, version } = leader.orchestrator.get(each).deployment
      const to = `${from}+`
      cluster.uploaded.set(to, { ...cluster.uploaded.get(from)!, version: `${Number.parseInt(version) + 1}.0.0` })
      return { service: each, from, to, changes: [] }
    })
    return this.shop.send(leader.projects.updateRequest({ ...CALLER, updates }))
  }

  setVariable(name: string, value: string | null, isIntended?: boolean): Promise<unknown> {
    const change = { ...CALLER, variables: [{ name, value }], isIntended, authorise: () => {} }
    return this.shop.leader.projects.variables.change(change, 'ada')
  }

  /** Waits for a change to end. */
  async finish(begun: Promise<unknown>): Promise<void> {
    await this.shop.cluster.awaited(begun)
    await this.shop.ended(this.shop.leader.operations.list()[0]?.id)
  }

  /** Does what `undo: auto` does after a failed trial. @returns whether the revision was undone */
  async failTrial(revision: number): Promise<boolean> {
    const { projects } = this.shop.leader
    this.#isAutomatic = true
    try {
      await this.finish(this.shop.send(projects.undoRequest({ ...CALLER, actor: 'trial', revision })))
      return this.latest.undoes === revision && this.latest.state === 'succeeded'
    } catch (error) {
      if (codeOf(error) === 'P2P_DEPLOY_REFUSED' || codeOf(error) === 'P2P_DEPLOY_NO_EARLIER') return false
      throw error
    } finally {
      this.#isAutomatic = false
    }
  }

  #request(): ProjectRequest {
    const { schema, fileFormat, commit, copies, hasUploads, mayReadPrices } = this.file
    const app = (service: string, version: string, request: RequestedService['request']): RequestedService => {
      const read = service === WEB && mayReadPrices ? ['/srv/prices'] : []
      const granted = { net: true, childProcess: false, read, write: [] }
      const env = Object.fromEntries(Object.keys(request.volumes ?? {}).map((name) => ['FILES', `{volume:${name}}`]))
      const manifest = parseManifest({ exec: { command: 'app', env }, permissions: granted })
      const artifact = JSON.stringify([service, version, manifest])
      this.shop.cluster.uploaded.set(artifact, { service, version, manifest })
      return {
        service,
        request: { artifact, granted, healthyMs: 0, placement: { labels: { node: 'w1' } }, ...request },
      }
    }

    const base = this.shop.request({ db: { database: 'postgres', copies } }, { undo: 'auto', force: true })
    const secrets = { KEY: 'shop/key' }
    const web = { secrets, release: 'migrate', uses: { db: `${DB}:sql` } }
    const services = [
      ...base.services,
      app(WEB, `${schema}.${commit}.0`, { ...web, ...(hasUploads && { volumes: { uploads: 'uploads' } }) }),
      app(FILES, `${fileFormat}.0.0`, { volumes: { files: 'files' } }),
      app(MAILER, `1.${commit}.0`, { secrets, dependsOn: [WEB, FILES].map((service) => ({ service, healthy: true })) }),
    ]
    return { ...base, services }
  }

  #observe(): void {
    const { cluster, leader } = this.shop
    const schema = (): string => `${this.#formats.get(WEB)} ${this.#plugins}`
    leader.databases.activity.writes = async () => ({ epoch: '', schema: schema(), hasStatements: true, counters: [] })

    for (const { host } of cluster.workers.values()) {
      const runCommand = host.runCommand.bind(host)
      host.runCommand = (name, command, spec?: ServiceSpec) => {
        if (name === WEB) {
          this.#convert(spec!)
          this.#plugins = spec?.projectEnv?.['PLUGINS'] ?? ''
        }
        return runCommand(name, command)
      }

      const deploy = host.deploy.bind(host)
      host.deploy = async (spec, options) => {
        const before = host.specs.get(spec.name)
        await deploy(spec, options)
        if (spec.name === FILES) this.#convert(spec)

        const isAutomatic = this.#isAutomatic || leader.operations.list()[0]?.isUndoing
        if (!before || !isAutomatic) return
        const harms = harmsOf(this.#exposureOf(before), this.#exposureOf(spec))
        this.harms.push(...harms.map((harm) => `${spec.name} ${harm}`))
      }
    }
  }

  #convert({ name, version }: ServiceSpec): void {
    this.#formats.set(name, Math.max(this.#formats.get(name)!, Number.parseInt(version)))
  }

  #exposureOf({ name, version, manifest, secrets, projectEnv, granted, volumes = {} }: ServiceSpec): Exposure {
    const { DATABASE_URL: url, ...variables } = projectEnv ?? {}
    const values = Object.entries({ ...secrets, ...variables }).filter(([key]) => /KEY|TOKEN/.test(key))
    return {
      understands: Number.parseInt(version),
      format: this.#formats.get(name) ?? 0,
      stores: [url?.split('/').at(-1), ...Object.keys(volumes)].filter((store) => store !== undefined),
      access: [
        ...values.map(([key, value]) => `the secret ${key}=${value}`),
        ...(granted?.read ?? []).filter((path) => path.startsWith('/srv/')),
      ],
      copies: manifest.managedDatabase?.copies ?? 1,
    }
  }
}
