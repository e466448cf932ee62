import { realpathSync } from 'node:fs'
import { basename, resolve } from 'node:path'
import { type Command, Option } from '@commander-js/extra-typings'
import { messageOf } from '../../../base/errors.ts'
import type { ProjectScope } from '../../../base/services/scope.ts'
import type { Development, NodeEvent, ProjectKeys } from '../../../node/index.ts'
import type { ServiceHost } from '../../../runtime/index.ts'
import { requireFolder } from '../../../project-file/service/service-folder.ts'
import { DevScreen } from '../../develop/dev-screen.ts'
import { developedProject } from '../../develop/developed-project.ts'
import { type DevelopedFolder, DevelopedService } from '../../develop/developed-service.ts'
import {
  developedFolders,
  developmentConfig,
  isPlainFolder,
  linkServices,
  nodeConfig,
} from '../../develop/development-node.ts'
import { linkPackage, linkPackageIfMissing } from '../../develop/link-package.ts'
import { openBrowser } from '../../develop/open-browser.ts'
import { PageServer } from '../../develop/page-server.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, inspectOption, wholeNumber } from '../../../client/options.ts'
import { callRoute } from '../../../client/session/api-client.ts'
import { type Login, readLogin, removeLogin, writeLogin } from '../../../client/session/sign-in/login-file.ts'
import { loginLink } from '../../../client/session/sign-in/login-link.ts'
import { signIn } from '../../../client/session/sign-in/sign-in.ts'

/** Name of the login profile that exists while `p2p dev` runs, as in `p2p call … --profile dev`. */
const PROFILE = 'dev'
const METHODS_SHOWN_MAX = 8
/** Debugger port of the first service, and the port that debuggers try by default. Each additional service uses the next port number. */
const INSPECT_PORT = 9_229

type ReadyEvent = Extract<NodeEvent, { type: 'ready' }>

export function register(command: Command, wrap: ActionWrapper): void {
  devCommand(command).action(wrap(dev))
}

const devCommand = (command: Command) =>
  command
    .argument('[directory]')
    .addOption(
      new Option('--port <port>', 'node port (default: the first free port from 8001)').argParser(
        wholeNumber(0, 65_535),
      ),
    )
    .option('--no-open', 'do not open a browser')
    .addOption(inspectOption('enable debugging: port 9229 for the first service, 9230 for the second, and so on'))
    .addHelpText(
      'after',
      `
The directory holds one service, several service folders, or a p2p.yaml. The TypeScript
services of a p2p.yaml run under their keys; its databases and programs do not run.

A service's pages open in your browser and reload on save. If a new version fails to
start, the previous one keeps running. The node listens only on 127.0.0.1 and stores
its state in .p2p in the directory. Add --profile dev to any command to use this node.

Development-only settings (never included in a bundle):
  secrets        p2p secrets set smtp_password --profile dev
  configuration  config.dev.yaml next to main.ts
  variables      your shell's, where p2p.yaml has a placeholder such as {url:db}

Examples:
  p2p dev
  p2p dev ./services --inspect
`,
    )

/**
 * `p2p dev`: runs the service or services in a folder on a development node, and reloads each on every save.
 * @returns the exit code
 */
async function dev(cli: CliContext, directory: string | undefined, flags: FlagsOf<typeof devCommand>): Promise<number> {
  const shown = directory ?? '.'
  requireFolder(cli, shown)
  const folder = realpathSync(resolve(cli.workingDirectory, shown))
  const project = await developedProject(cli, folder)
  const places = linkServices(folder, developedFolders(folder, shown, project))
  // A static site has no imports to resolve.
  for (const place of places) if (!isPlainFolder(place.folder)) linkPackage(place.folder)
  if (project) linkPackageIfMissing(folder)
  const config = await nodeConfig(folder, flags.port)
  const context = await cli.loadNodeRunner()
  const interruption = cli.interruption()
  const inspectPort = flags.inspect === true ? INSPECT_PORT : flags.inspect || undefined
  const opensBrowser = flags.open && cli.stderr.isTTY === true
  const session = new DevSession(cli, places, { scope: project?.scope, inspectPort, opensBrowser })
  for (const note of project?.notes ?? []) session.screen.say(note)

  try {
    return await context.runNode({
      config,
      unlock: { kind: 'plot' },
      joinToken: undefined,
      cannotRestart: 'p2p dev always runs the installed release; install the new version with npm',
      signal: interruption.signal,
      onEvent: (event) => session.event(event),
      onLine: (line) => session.screen.line(line),
      development: session,
      onStarted: (services) => session.started(services),
    })
  } finally {
    await session.stop()
    interruption.dispose()
  }
}

interface DevSessionOptions {
  scope: ProjectScope | undefined
  /** The debugger port of the first service. */
  inspectPort: number | undefined
  opensBrowser: boolean
}

/** State of `p2p dev` while its node runs. */
class DevSession implements Development {
  readonly screen: DevScreen
  readonly scope: ProjectScope | undefined
  readonly #cli: CliContext
  readonly #places: readonly DevelopedFolder[]
  readonly #inspectPort: number | undefined
  readonly #opensBrowser: boolean
  readonly #withShownCalls = new Set<string>()
  /** Names of the secrets that each service needs, keyed by the path of the service's symlink. */
  readonly #secrets = new Map<string, readonly string[]>()
  /** The page server of each web service. */
  readonly #pages = new Map<DevelopedService, PageServer>()
  #services: DevelopedService[] = []
  #ready: ReadyEvent | undefined
  #login: Login | undefined
  #welcoming: Promise<void> | undefined

  constructor(
    cli: CliContext,
    places: readonly DevelopedFolder[],
    { scope, inspectPort, opensBrowser }: DevSessionOptions,
  ) {
    this.scope = scope
    this.#cli = cli
    this.#places = places
    this.#inspectPort = inspectPort
    this.#opensBrowser = opensBrowser
    this.screen = new DevScreen(cli, (service) => this.#folderOf(service), places.length > 1)
  }

  projectKeysOf(link: string): ProjectKeys | undefined {
    return this.#places.find((place) => place.link === link)?.keys
  }

  configOf(link: string): Readonly<Record<string, unknown>> {
    return developmentConfig(link)
  }

  inspectPortOf(link: string): number | undefined {
    const index = this.#places.findIndex((place) => place.link === link)
    return this.#inspectPort === undefined ? undefined : this.#inspectPort + index
  }

  needsSecrets(link: string, names: readonly string[]): void {
    this.#secrets.set(link, names)
  }

  onSecret(name: string): void {
    for (const service of this.#services) if (this.#secrets.get(service.link)?.includes(name)) service.changed()
  }

  event(event: NodeEvent): void {
    if (event.type === 'progress' && event.fraction === undefined) this.screen.say(event.text)
    if (event.type === 'ready') this.#ready = event
    if (event.type === 'stopping') for (const service of this.#services) service.unwatch()
  }

  started(services: ServiceHost): void {
    const needs = {
      services,
      screen: this.screen,
      wallMs: () => this.#cli.wallMs(),
      onLoaded: (name: string) => this.#loaded(name),
    }
    this.#services = this.#places.map((place) => new DevelopedService(needs, place))
    this.#welcoming = this.#printWelcome().catch((error: unknown) => this.screen.say(messageOf(error)))
  }

  async stop(): Promise<void> {
    await Promise.all(this.#services.map((service) => service.stop()))
    await this.#welcoming
    for (const pages of this.#pages.values()) pages.stop()
    // Another `p2p dev` may have replaced the login in the meantime.
    if (this.#login && readLogin(this.#cli, PROFILE)?.url === this.#login.url) removeLogin(this.#cli, PROFILE)
  }

  #folderOf(name: string | undefined): string {
    const service = this.#services.find((each) => each.name === name)
    const place = this.#places.find(({ link }) => basename(link) === name) ?? this.#places[0]
    return service?.folder ?? (place as DevelopedFolder).folder
  }

  async #printWelcome(): Promise<void> {
    const { url, operatorFile } = this.#ready ?? {}
    if (url === undefined || operatorFile === undefined) return
    this.#login = await signIn(this.#cli, operatorFile)
    writeLogin(this.#cli, PROFILE, this.#login)
    const names = this.#services.map(({ name }) => name)
    const loaded = names.length === 1 ? `${names[0]} is` : `${names.join(', ')} are`
    this.screen.say(`
Node listening on ${url}; ${loaded} reloaded on every save. Press Ctrl-C to stop.
Dashboard (single-use link, valid for 10 minutes): ${await loginLink(operatorFile)}`)
    for (const [index, name] of names.entries()) {
      if (this.#inspectPort !== undefined) {
        this.screen.say(`Debugger for ${name}: 127.0.0.1:${this.#inspectPort + index}`)
      }
    }
    for (const name of names) await this.#loaded(name)
  }

  async #loaded(name: string): Promise<void> {
    const service = this.#services.find((each) => each.name === name)
    if (service?.isWeb) await this.#showPages(service)
    await this.#showCalls(name)
  }

  /** Reloads the service's open pages. On the first call, starts its page server and opens a browser. */
  async #showPages(service: DevelopedService): Promise<void> {
    const known = this.#pages.get(service)
    if (known) {
      known.reload()
      return
    }
    const pages = await PageServer.start(service.host, () => service.name)
    this.#pages.set(service, pages)
    this.screen.say(`Preview ${service.name} at ${pages.url}`)
    if (this.#opensBrowser) openBrowser(pages.url, this.#cli.platform, this.#cli.environment)
  }

  /** Prints example calls for a service the first time that it starts. */
  async #showCalls(name: string): Promise<void> {
    if (!this.#login || this.#withShownCalls.has(name)) return
    const { url, ca_certificate: caCertificate, access_token: accessToken } = this.#login
    const details = await callRoute({ url, caCertificate, accessToken }, 'GET /services/{name}', { params: { name } })
    const lines = details.method_details
      .filter((method) => method.name !== 'ping' && method.name !== 'get_service_info')
      .slice(0, METHODS_SHOWN_MAX)
      .map((method) => {
        const required = (method.params?.required ?? []) as string[]
        const params = required.map((param) => ` --param ${param}=…`).join('')
        return `  p2p call ${details.info.name}/${method.name}${params} --profile ${PROFILE}\n`
      })
    if (lines.length === 0) return
    this.#withShownCalls.add(name)
    this.screen.say(`Call it from another terminal:\n${lines.join('')}`)
  }
}
