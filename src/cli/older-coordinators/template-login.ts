import { parseDocument } from 'yaml'
import { LOGIN_NOTE, type RenderedTemplate, TEMPLATE_LOGIN } from '../../templates/contract/templates.ts'

type Services = Record<string, { 'x-p2p-hosts'?: string[]; 'x-p2p-login'?: string }>

const WARNING = `The coordinator's release converts templates without a login, so a host with a path, a host that you add by hand and a published port may be public. To protect those too, run p2p upgrade and start again`

/** Adds the login that a coordinator before 3.15 leaves out of a converted template. */
export function withTemplateLogin(rendered: RenderedTemplate): RenderedTemplate {
  const { files, notes = [], warnings = [] } = rendered
  const [main, ...others] = files
  if (main?.path !== 'compose.yaml') return rendered

  const document = parseDocument(main.text, { intAsBigInt: true })
  const { services } = document.toJS() as { services: Services }
  const routed = Object.entries(services).filter(([, service]) => service['x-p2p-hosts'])
  if (routed.length === 0 || routed.some(([, service]) => service['x-p2p-login'])) return rendered

  const protectable = routed.filter(([, service]) => mayHaveLogin(service['x-p2p-hosts']))
  for (const [key] of protectable) document.setIn(['services', key, 'x-p2p-login'], TEMPLATE_LOGIN)

  return {
    ...rendered,
    files: [{ ...main, text: document.toString({ lineWidth: 0 }) }, ...others],
    notes: protectable.length > 0 ? [LOGIN_NOTE, ...notes] : notes,
    warnings: [...warnings, WARNING],
  }
}

/** A host with a path cannot have a login of its own. */
function mayHaveLogin(hosts: readonly string[] = []): boolean {
  return hosts.length > 0 && hosts.every((host) => !host.includes('/'))
}
