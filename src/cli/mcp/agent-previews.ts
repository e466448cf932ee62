import { usageError } from '../../base/errors.ts'
import type { CliContext } from '../../client/context.ts'
import { connect } from '../../client/session/connect.ts'
import { CookieJar } from '../../runtime/index.ts'
import type { OpenRehearsal } from '../rehearsal/open-rehearsal.ts'
import { SiteClient } from '../rehearsal/site-client.ts'
import { AgentTry } from './agent-try.ts'
import { type PreviewRequest, sendToPreview } from './preview-request.ts'

const JARS_MAX = 100

/** What the server remembers between an agent's calls: its latest rehearsal, and the cookies of its previews. */
export class AgentPreviews implements AsyncDisposable {
  #latest: AgentTry | undefined
  /** By the project that a preview runs as. */
  readonly #jars = new Map<string, CookieJar>()

  /** Replaces the rehearsal, unless the agent has yet to receive its verdict. @returns the exit code */
  rehearse(cli: CliContext, file: string, options: { deadlineMs: number; restart: boolean }): Promise<number> {
    const previous = this.#latest
    if (previous?.file === file && !previous.isReported && !options.restart) return previous.report(cli)

    this.#latest = new AgentTry(cli, file, options.deadlineMs, previous?.[Symbol.asyncDispose]())
    return this.#latest.report(cli)
  }

  /** @param preview defaults to the rehearsal @returns the exit code */
  async request(cli: CliContext, preview: string | undefined, request: PreviewRequest): Promise<number> {
    const rehearsal = await this.#rehearsal()
    if (preview !== undefined && preview !== rehearsal?.name) return this.#requestOrdinary(cli, preview, request)

    if (!rehearsal) throw usageError('There is no rehearsal. Call try first, or set "preview"')
    if (rehearsal.url === '') throw usageError('The rehearsal has no site. Give a service "hosts", and call try again')

    const { client, url, name } = rehearsal
    const hasHost = ({ hostname }: URL): boolean => `.${hostname}`.endsWith('.localhost')
    return sendToPreview(cli, { client, url, hasHost, cookies: this.#jarOf(name) }, request)
  }

  /** Returns the full name for a key of the rehearsal's services, and any other name unchanged. */
  async serviceNamed(cli: CliContext, name: string): Promise<string> {
    const rehearsal = await this.#rehearsal()
    if (!rehearsal) return name

    const { projects } = await (await connect(cli, {})).call('GET /api/projects')
    const services = projects.find((project) => project.name === rehearsal.name)?.services
    const full = `${rehearsal.name}-${name}`
    return services?.includes(full) ? full : name
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#latest?.[Symbol.asyncDispose]()
  }

  async #requestOrdinary(cli: CliContext, name: string, request: PreviewRequest): Promise<number> {
    const session = await connect(cli, {})
    const { previews } = await session.call('GET /api/previews')
    const preview = previews.find((each) => each.runs_as === name) ?? previews.find((each) => each.name === name)
    if (!preview) throw usageError(`${name} is not a preview. Call status to list them`)

    const [main] = preview.hosts.toSorted((a, b) => a.length - b.length)
    if (main === undefined) throw usageError(`${name} has no host. Call try, which needs none`)

    const hasHost = ({ hostname }: URL): boolean => preview.hosts.some((host) => host.split('/')[0] === hostname)
    const client = new SiteClient(cli, session, preview)
    try {
      await client.connect()
      const site = { client, url: `https://${main}`, hasHost, cookies: this.#jarOf(preview.runs_as) }
      return await sendToPreview(cli, site, request)
    } finally {
      client.close()
    }
  }

  async #rehearsal(): Promise<OpenRehearsal | undefined> {
    return this.#latest?.rehearsal.catch(() => undefined)
  }

  #jarOf(preview: string): CookieJar {
    const jar = this.#jars.get(preview) ?? new CookieJar()
    this.#jars.delete(preview)
    this.#jars.set(preview, jar)

    const [oldest = preview] = this.#jars.keys()
    if (this.#jars.size > JARS_MAX) this.#jars.delete(oldest)
    return jar
  }
}
