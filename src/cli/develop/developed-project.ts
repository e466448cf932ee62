import { join, resolve } from 'node:path'
import { ENGINE_LABEL } from '../../base/cluster/member.ts'
import { messageOf } from '../../base/errors.ts'
import type { LogEntry } from '../../base/logging/log.ts'
import { isWithin } from '../../base/system/is-within.ts'
import { hasPythonService, usesSdk } from '../../builds/detect/detect-service.ts'
import type { CliContext, Output } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'
import type { Development } from '../../node/index.ts'
import { serviceFolders } from '../../project-file/develop/implicit-file.ts'
import { type LocalPlan, readLocalPlan } from '../../project-file/develop/local-plan.ts'
import type { LocalProject } from '../../project-file/project/local-project.ts'
import type { WantedService } from '../../project-file/project/project.ts'
import type { ServiceKeys } from '../../project-file/project/service-keys.ts'
import { type ServiceSpec, systemTools } from '../../runtime/index.ts'
import { refreshTypes } from '../typescript/types-file.ts'
import { DevScreen } from './dev-screen.ts'
import { DEVELOPMENT_PROFILE } from './development-name.ts'
import { developmentConfig, type ReadyNode } from './development-node.ts'
import { linkPackage, linkPackageIfMissing } from './link-package.ts'
import { Reloader } from './reloader.ts'
import { watchFiles } from './source-watch.ts'
import { deleteData } from './delete-data.ts'
import { deployLocally, type LocalDeploy } from './deploy-locally.ts'
import { LocalSites, type SitePorts } from './local-sites.ts'
import { VersionGate } from './version-gate.ts'
import { WatchedMember } from './watched-member.ts'

/** Longer than for a reload, because a package manager or git writes many files. */
const DEBOUNCE_MS = 100

export interface DevelopedProjectOptions {
  /** The debugger port of the first service. */
  inspectPort: number | undefined
  /** Is called with the address of the first site, once. */
  onSite: (url: string) => void
  /** Only the services in this folder run, with what they need. */
  folder: string
  ports: SitePorts
  /** Whether to delete the data of earlier runs first. */
  resets: boolean
}

/** A project that is deployed to the development node, and deployed again whenever its settings change. */
export class DevelopedProject implements Development {
  readonly screen: DevScreen
  readonly #cli: CliContext
  /** Undefined for service folders without a `p2p.yaml`. */
  readonly #project: LocalProject | undefined
  readonly #root: string
  readonly #options: DevelopedProjectOptions
  readonly #deploys = new Reloader(() => this.#deployQuietly(), DEBOUNCE_MS)
  readonly #types = new Reloader(() => this.#updateTypes(), DEBOUNCE_MS)
  readonly #gate = new VersionGate()
  readonly #stopping = new AbortController()
  /** See `SourceLink.attempt`. */
  readonly #attempts = new Map<string, number>()
  readonly #inspectPorts = new Map<string, number>()
  /** Notes and addresses are printed once. */
  readonly #said = new Set<string>()
  /** The services whose code has turned out to handle HTTP requests. */
  readonly #webServices = new Set<string>()
  #node: ReadyNode | undefined
  #sites: LocalSites | undefined
  #plan: LocalPlan | undefined
  #watched: WatchedMember[] = []
  #unwatchSettings: () => void = () => {}
  /** Why each service that does not run has failed. */
  #failed = new Map<string, string>()
  /** The services whose files were saved since the current deploy began. */
  readonly #saved = new Set<string>()
  #hasSite = false
  #isDeploying = true
  /** When release commands were last asked for: at the start, or by saving the file. */
  #releaseCommandsAskedMs: number
  /** Each start deploys every service anew, because its code may have changed in the meantime. */
  readonly #startedMs: number

  constructor(cli: CliContext, project: LocalProject | undefined, options: DevelopedProjectOptions) {
    this.#cli = cli
    this.#project = project
    this.#root = project?.folder ?? options.folder
    this.#options = options
    this.#startedMs = cli.wallMs()
    this.#releaseCommandsAskedMs = this.#startedMs
    this.screen = new DevScreen(cli, (service) => this.#folderOf(service))
  }

  get hasProjectFile(): boolean {
    return this.#project !== undefined
  }

  /** A database logs much while it starts and stops, including errors that mean nothing. `p2p logs` has all of it. */
  showsLine({ logger, level }: LogEntry): boolean {
    const isServer = this.#services.some(
      ({ name, keys }) => logger === `Service.${name}` && (keys.database ?? keys.bucket) !== undefined,
    )
    return !isServer || (level === 'ERROR' && !this.#isDeploying && !this.#stopping.signal.aborted)
  }

  configOf(folder: string): Readonly<Record<string, unknown>> {
    return developmentConfig(folder)
  }

  /** The services of the file get their ports in its order, and any that are added later get the next ones. */
  inspectPortOf({ name }: Pick<ServiceSpec, 'name'>): number | undefined {
    const { inspectPort } = this.#options
    if (inspectPort === undefined) return undefined

    const listed = this.#services.flatMap((each) => (isTypeScriptService(each.folder) ? each.name : []))
    for (const each of [...listed, name])
      if (!this.#inspectPorts.has(each)) this.#inspectPorts.set(each, inspectPort + this.#inspectPorts.size)
    return this.#inspectPorts.get(name)
  }

  admit(service: Pick<ServiceSpec, 'name' | 'instances'>, digest: string, signal: AbortSignal): Promise<void> {
    return this.#gate.admit(service, digest, signal)
  }

  /** The coordinator restarts the running services that use the secret. */
  onSecret(): void {
    if (this.#failed.size > 0) this.#deploys.request()
  }

  async start(node: ReadyNode): Promise<void> {
    const sites = new LocalSites(node, this.#options.ports, this.#cli.platform)
    this.#node = node
    this.#sites = sites
    if (this.#services.some(({ keys }) => keys.hosts !== undefined)) await sites.listen()

    if (this.#options.resets) {
      await deleteData(node.session, this.#stopping.signal)
      this.screen.say('Deleted the data of earlier runs')
    }
    this.#watchSettings([])
    this.#deploys.request()
  }

  unwatch(): void {
    this.#stopping.abort(new Error('p2p dev is stopping'))
    this.#unwatchSettings()
    for (const member of this.#watched) member.unwatch()
  }

  async stop(): Promise<void> {
    this.unwatch()
    await this.#deploys.stop()
    await this.#types.stop()
    await Promise.all(this.#watched.map((member) => member.stop()))
    this.#sites?.stop()
  }

  /** Until the first plan has been read, these come from the file. @returns `folder` for a service that runs in its source folder */
  get #services(): { name: string; keys: ServiceKeys; folder: string | undefined }[] {
    const planned = this.#plan?.members.map(({ member, keys, source }) => ({
      name: member.name,
      keys,
      folder: source?.folder,
    }))
    const listed = this.#project?.services.map(({ nameInCluster, keys, sdkFolder }) => ({
      name: nameInCluster,
      keys,
      folder: sdkFolder,
    }))
    return planned ?? listed ?? []
  }

  #folderOf(service: string | undefined): string {
    return this.#services.find(({ name }) => name === service)?.folder ?? this.#root
  }

  async #deployQuietly(): Promise<void> {
    if (!this.#node || !this.#sites || this.#stopping.signal.aborted) return

    this.#isDeploying = true
    this.#saved.clear()
    try {
      await this.#deploy(this.#node, this.#sites)
    } catch (error) {
      if (!this.#stopping.signal.aborted)
        this.screen.failed('Not applied:', messageOf(error), 'Fix the error and save again.')
    } finally {
      this.#isDeploying = false
      this.#gate.open()
      this.#types.request()
    }
  }

  async #updateTypes(): Promise<void> {
    if (!this.#project || this.#stopping.signal.aborted) return

    try {
      for (const file of await refreshTypes(this.#cli, this.#root)) this.screen.say(`Updated ${file}`)
    } catch (error) {
      // The details are those of a service that cannot start, which has shown them.
      this.#sayOnce(`The types were not updated. ${messageOf(error).split('\n')[0]}`)
    }
  }

  async #deploy(node: ReadyNode, sites: LocalSites): Promise<void> {
    const startedMs = this.#cli.wallMs()
    const { signal } = this.#stopping
    const { nodes } = await node.session.call('GET /cluster/nodes', { signal })
    const { labels = {}, servers = [] } = nodes[0]?.metadata ?? {}
    const hasEngine = ENGINE_LABEL in labels

    const output = this.#onceOutput()
    const plan = await this.#readPlan(Object.create(this.#cli, { stderr: { value: output } }), node, {
      hasEngine,
      servers,
    })
    signal.throwIfAborted()
    for (const note of plan.notes) this.#sayOnce(note)
    this.#linkPackages(plan)
    await sites.addGateway()

    const failed = new Map<string, string>()
    const needs = {
      cli: this.#cli,
      session: node.session,
      services: node.services,
      webServices: this.#webServices,
      imageOutput: hasEngine ? output : undefined,
      note: (text: string) => this.#sayOnce(text),
      onPrepared: (services: readonly WantedService[]) => {
        this.#watchPlan(node, plan)
        this.#gate.expect(services.flatMap(({ request }) => request.artifact ?? []))
      },
      onProblem: (service: string, reason: string) => {
        if (this.#failed.get(service) !== reason) this.screen.cannotStart(service, reason)
        failed.set(service, reason)
        this.#failed.set(service, reason)
      },
      signal,
    }
    const deployed = await deployLocally(needs, plan)
    this.#failed = failed
    // The coordinator does not try a version again that has failed.
    for (const service of failed.keys()) this.#attempts.set(service, this.#cli.wallMs())
    if (!this.#saved.isDisjointFrom(deployed.failed)) this.#deploys.request()

    await this.#showResult(node, sites, plan, deployed)
    this.#noteWebServices(node)
    const waiting = [...failed.keys()].join(', ')
    const tookSeconds = ((this.#cli.wallMs() - startedMs) / 1_000).toFixed(1)
    if (failed.size > 0) this.screen.failed(`${plan.name} is incomplete:`, `waiting for a fix to ${waiting}`)
    else this.screen.succeeded(`${plan.name} is ready (${tookSeconds} s)`)
  }

  async #readPlan(
    cli: CliContext,
    { session }: ReadyNode,
    machine: { hasEngine: boolean; servers: readonly string[] },
  ): Promise<LocalPlan> {
    const { bwrap, unshareMounts, setpriv } = await systemTools()
    this.#plan = await readLocalPlan(cli, session, {
      ...machine,
      file: this.#project?.file,
      folder: this.#options.folder,
      sitePort: this.#options.ports.page,
      canMount: bwrap !== undefined || (unshareMounts !== undefined && setpriv !== undefined),
      attemptOf: (service, hasReleaseCommand) =>
        Math.max(this.#attempts.get(service) ?? this.#startedMs, hasReleaseCommand ? this.#releaseCommandsAskedMs : 0),
    })
    return this.#plan
  }

  /** Lets editors and tests import `p2p-core`. */
  #linkPackages({ members }: LocalPlan): void {
    const folders = members.flatMap(({ source }) => (source && isTypeScriptService(source.folder) ? source.folder : []))
    for (const folder of folders) linkPackage(folder)
    if (this.#project && folders.length > 0) linkPackageIfMissing(this.#root)
  }

  #retry(service: string): boolean {
    this.#saved.add(service)
    const hasFailed = this.#failed.has(service)
    if (hasFailed) this.#deploys.request()
    return hasFailed
  }

  #watchSettings(files: readonly string[]): void {
    if (this.#stopping.signal.aborted) return

    this.#unwatchSettings()
    const described = this.#project?.file ?? serviceFolders(this.#root).map((folder) => join(folder, 'manifest.json'))
    this.#unwatchSettings = watchFiles([described, files].flat(), (path) => {
      if (path === this.#project?.file) this.#releaseCommandsAskedMs = this.#cli.wallMs()
      this.#deploys.request()
    })
  }

  /** Only running code shows whether it has a `fetch` handler. Another deploy then gives it an address. */
  #noteWebServices({ services }: ReadyNode): void {
    for (const { member, keys, manifest } of this.#plan?.members ?? []) {
      const isUnknown =
        manifest && !(manifest.web ?? manifest.exec ?? keys.hosts) && !this.#webServices.has(member.name)
      if (!isUnknown || !services.stateOf(member.name)?.instances.some(({ isWeb }) => isWeb)) continue

      this.#webServices.add(member.name)
      this.#deploys.request()
    }
  }

  #watchPlan(node: ReadyNode, { members, settingsFiles }: LocalPlan): void {
    const needs = {
      services: node.services,
      screen: this.screen,
      wallMs: () => this.#cli.wallMs(),
      retry: (service: string) => this.#retry(service),
      redeploy: () => this.#deploys.request(),
      onLoaded: async (service: string) => {
        this.#sites?.reload()
        this.#types.request()
        this.#noteWebServices(node)
        await node.showCalls(service)
      },
    }
    const placed = members.flatMap((local) => {
      const { path } = local.keys
      return path === undefined ? [] : { local, folder: local.source?.folder ?? resolve(this.#root, path) }
    })

    const before = this.#watched
    this.#watched = placed.map(({ local, folder }) => {
      const others = placed.map((each) => each.folder).filter((other) => other !== folder && isWithin(other, folder))
      return new WatchedMember(needs, local, folder, others)
    })
    for (const member of before) member.unwatch()
    this.#watchSettings(settingsFiles)
  }

  async #showResult(node: ReadyNode, sites: LocalSites, plan: LocalPlan, deployed: LocalDeploy): Promise<void> {
    const running = deployed.services.filter(({ service }) => !deployed.failed.has(service))
    for (const { keys, member, manifest } of plan.members) {
      const { name } = member
      if (!running.some(({ service }) => service === name)) continue

      if (keys.database !== undefined)
        this.#sayOnce(`Open ${name} with: p2p db shell ${name} --profile ${DEVELOPMENT_PROFILE}`)
      if (!manifest || manifest.exec || !node.services.stateOf(name)) continue

      const port = manifest.pythonService ? undefined : this.inspectPortOf({ name })
      if (port !== undefined) this.#sayOnce(`Debugger for ${name}: 127.0.0.1:${port}`)
      await node.showCalls(name)
    }

    const served = await sites.serve(running)
    const problem = served.length > 0 ? await sites.gatewayProblem(this.#cli) : undefined
    if (problem !== undefined) this.screen.failed('The sites cannot be opened:', problem)
    for (const { service, url } of served) this.#sayOnce(`Preview ${service} at ${url}`)
    const first = served.find(({ url }) => new URL(url).hostname === 'localhost') ?? served[0]
    if (first && !this.#hasSite) this.#options.onSite(first.url)
    this.#hasSite ||= first !== undefined
    if (deployed.hasChanged) sites.reload()
  }

  #sayOnce(text: string): void {
    if (this.#said.has(text)) return
    this.#said.add(text)
    this.screen.say(plain(text))
  }

  /** Every deploy would repeat the same warnings. */
  #onceOutput(): Output {
    return {
      write: (text) => {
        const lines = Buffer.from(text).toString().split('\n')
        for (const line of lines) if (line !== '') this.#sayOnce(line)
      },
    }
  }
}

function isTypeScriptService(folder: string | undefined): boolean {
  return folder !== undefined && usesSdk(folder) && !hasPythonService(folder)
}
