import { join, sep } from 'node:path'
import { messageOf } from '../../base/errors.ts'
import type { LogEntry } from '../../base/logging/log.ts'
import type { CliContext } from '../../client/context.ts'
import { connect, type Session } from '../../client/session/connect.ts'
import { type Login, readLogin, removeLogin, writeLogin } from '../../client/session/sign-in/login-file.ts'
import { loginLink } from '../../client/session/sign-in/login-link.ts'
import { signIn } from '../../client/session/sign-in/sign-in.ts'
import type { NodeEvent } from '../../node/index.ts'
import type { ServiceHost } from '../../runtime/index.ts'
import type { DevelopedProject } from './developed-project.ts'
import { DEVELOPMENT_PROFILE } from './development-name.ts'

const METHODS_SHOWN_MAX = 8

type ReadyEvent = Extract<NodeEvent, { type: 'ready' }>

/** State of `p2p dev` while its node runs. */
export class DevSession {
  readonly #cli: CliContext
  readonly #developed: DevelopedProject
  readonly #stateDirectory: string
  readonly #withShownCalls = new Set<string>()
  #ready: ReadyEvent | undefined
  #login: Login | undefined
  /** The user's own login with the same profile name. */
  #replacedLogin: Login | undefined
  #starting: Promise<void> | undefined
  #isStopping = false

  constructor(cli: CliContext, developed: DevelopedProject, stateDirectory: string) {
    this.#cli = cli
    this.#developed = developed
    this.#stateDirectory = stateDirectory
  }

  event(event: NodeEvent): void {
    if (event.type === 'progress' && event.fraction === undefined) this.#developed.screen.say(event.text)
    if (event.type === 'ready') this.#ready = event
    if (event.type === 'stopping') {
      this.#isStopping = true
      this.#developed.unwatch()
    }
  }

  line(line: LogEntry): void {
    if (this.#developed.showsLine(line)) this.#developed.screen.line(line)
  }

  started(services: ServiceHost): void {
    this.#starting = this.#start(services).catch((error: unknown) => {
      if (!this.#isStopping) this.#developed.screen.say(messageOf(error))
    })
  }

  async stop(): Promise<void> {
    this.#isStopping = true
    await this.#starting
    await this.#developed.stop()
    // Another `p2p dev` may have replaced the login in the meantime.
    const isOwn = this.#login && readLogin(this.#cli, DEVELOPMENT_PROFILE)?.url === this.#login.url
    if (!isOwn) return

    if (this.#replacedLogin) writeLogin(this.#cli, DEVELOPMENT_PROFILE, this.#replacedLogin)
    else removeLogin(this.#cli, DEVELOPMENT_PROFILE)
  }

  async #start(services: ServiceHost): Promise<void> {
    const { url, operatorFile } = this.#ready ?? {}
    if (url === undefined || operatorFile === undefined) return

    const existing = readLogin(this.#cli, DEVELOPMENT_PROFILE)
    if (existing && !existing.credential_file.split(sep).includes('.p2p')) {
      this.#replacedLogin = existing
      this.#developed.screen.say(
        `Until p2p dev stops, the profile ${DEVELOPMENT_PROFILE} is this node instead of ${existing.url}`,
      )
    }

    this.#login = await signIn(this.#cli, operatorFile)
    writeLogin(this.#cli, DEVELOPMENT_PROFILE, this.#login)
    const session = await this.#connect(this.#login)
    const link = await loginLink(operatorFile)
    if (this.#isStopping) return

    const developed = this.#developed
    developed.screen.say(`
Node listening on ${url}; services reload on every save. Press Ctrl-C to stop.
Dashboard (single-use link, valid for 10 minutes): ${link}`)
    await developed.start({ services, session, showCalls: (name) => this.#showCalls(session, name) })
  }

  /** The session has a login file of its own and sees none of the user's variables, so nothing can point it at another cluster. */
  async #connect(login: Login): Promise<Session> {
    const environment = { XDG_CONFIG_HOME: join(this.#stateDirectory, 'login') }
    const cli: CliContext = Object.create(this.#cli, { environment: { value: environment } })
    writeLogin(cli, DEVELOPMENT_PROFILE, login)
    return connect(cli, { profile: DEVELOPMENT_PROFILE })
  }

  async #showCalls(session: Session, name: string): Promise<void> {
    if (this.#withShownCalls.has(name)) return

    const details = await session.call('GET /services/{name}', { params: { name } })
    const lines = details.method_details
      .filter((method) => method.name !== 'ping' && method.name !== 'get_service_info')
      .slice(0, METHODS_SHOWN_MAX)
      .map((method) => {
        const required = (method.params?.required ?? []) as string[]
        const params = required.map((param) => ` --param ${param}=…`).join('')
        return `  p2p call ${details.info.name}/${method.name}${params} --profile ${DEVELOPMENT_PROFILE}\n`
      })
    if (lines.length === 0) return

    this.#withShownCalls.add(name)
    this.#developed.screen.say(`Call it from another terminal:\n${lines.join('')}`)
  }
}
