import { SerialQueue } from '../../base/async/serial-queue.ts'
import type { Component } from '../../base/component.ts'
import { DeployError } from '../../base/errors.ts'
import { type ControlStore, getJson, jsonValue, put } from '../../base/store/control-store.ts'
import type { Secrets } from '../../deploy/contract/secrets.ts'
import type { ClusterRepositories } from '../../pushes/coordinator/repositories/cluster-repositories.ts'
import { BUILT_IN, renderBuiltIn, unknownTemplate } from '../built-in.ts'
import {
  CATALOGUE,
  type Catalogue,
  LOGIN_NOTE,
  RENDERED_TEMPLATE,
  type RenderedTemplate,
  type TemplateRequest,
  type Templates,
  type ToolInput,
} from '../contract/templates.ts'
import { templateHosts } from '../template-hosts.ts'
import { runTool, type ToolNeeds } from './run-tool.ts'

const CATALOGUE_KEY = 'deploy/template-catalogue'
const WAITING_MAX = 8

interface TemplateNeeds extends ToolNeeds {
  store: ControlStore
  repositories: Pick<ClusterRepositories, 'createFromFile'>
  secrets: Pick<Secrets, 'list' | 'setAll'>
  /** Returns the secrets that a push to the project would get. */
  secretsOf: (project: string) => Record<string, string>
  defaultDomain: () => string | undefined
}

/** Turns templates into stored files, which are planned, approved and deployed like a push. Leader only. */
export function createTemplates(needs: TemplateNeeds): Templates & Component {
  const { store, secrets } = needs
  const queue = new SerialQueue()
  const stopped = new AbortController()
  const stored = async () => (await getJson<Catalogue | null>(store, CATALOGUE_KEY)) ?? undefined
  let waiting = 0

  async function run(input: ToolInput): Promise<unknown> {
    if (waiting >= WAITING_MAX) throw new DeployError('P2P_DEPLOY_BUSY', 'The catalogue is busy. Try again in a minute')
    waiting++
    return queue.run(() => runTool(needs, input, stopped.signal)).finally(() => waiting--)
  }

  async function render(sent: TemplateRequest, existing: Record<string, string> = {}): Promise<RenderedTemplate> {
    const request = { ...sent, domain: sent.domain ?? needs.defaultDomain() }
    const builtIn = await renderBuiltIn(request)
    if (builtIn) return builtIn
    const catalogue = await stored()
    if (!catalogue?.templates.some(({ name }) => name === request.template))
      throw unknownTemplate(request.template, [...BUILT_IN, ...(catalogue?.templates ?? [])])
    if (/[A-Z]/.test(request.project))
      throw new DeployError(
        'P2P_DEPLOY_INVALID',
        `A Compose project's name has no capitals. Use ${request.project.toLowerCase()}`,
      )
    request.host = templateHosts(request).main
    return RENDERED_TEMPLATE.parse(await run({ url: catalogue.url, commit: catalogue.commit, request, existing }))
  }

  return {
    name: 'templates',
    start: async () => {},
    async stop() {
      stopped.abort()
      await queue.run(async () => {})
    },
    render: (request) => render(request),
    async list() {
      const catalogue = await stored()
      if (!catalogue) return { templates: [...BUILT_IN] }
      return {
        templates: [...BUILT_IN, ...catalogue.templates],
        catalogue: { url: catalogue.url, commit: catalogue.commit },
      }
    },
    async connect(request) {
      if (!/^(https?|git):\/\/[^@]*$/.test(request.url))
        throw new DeployError(
          'P2P_DEPLOY_INVALID',
          'A catalogue must be public. Use its HTTPS URL, without credentials',
        )
      const catalogue = CATALOGUE.parse(await run(request))
      await put(store, CATALOGUE_KEY, jsonValue(catalogue))
      return catalogue
    },
    disconnect: async () => void (await put(store, CATALOGUE_KEY, jsonValue(null))),
    async create(request, by) {
      const { project } = request
      const { secrets: values, passwords, ...file } = await render(request, needs.secretsOf(project))
      // A removed project leaves its data behind, which opens only with the secrets that it had.
      const isNew = (name: string): boolean => secrets.list([`${project}/${name}`]).length === 0
      const reused = Object.keys(values).filter((name) => !isNew(name))
      let added: [string, string][] = []
      await needs.repositories.createFromFile(project, file, by, async () => {
        added = Object.entries(values).filter(([name]) => isNew(name))
        if (added.length > 0)
          await secrets.setAll(
            added.map(([name, value]) => ({ name: `${project}/${name}`, value })),
            by,
          )
      })
      const isBuiltIn = BUILT_IN.some(({ name }) => name === request.template)
      return {
        passwords: Object.fromEntries(added.filter(([name]) => passwords.includes(name))),
        reused,
        notes: file.notes?.filter((note) => isBuiltIn || note === LOGIN_NOTE),
      }
    },
  }
}
