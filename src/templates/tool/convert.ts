/* Converts a template in Dokploy's format to one Compose file whose only variables are its generated secrets. */
import { stringify } from 'yaml'
import { cutText } from '../../base/text/cut-text.ts'
import { REMARK_CHARACTERS_MAX, REMARKS_MAX } from '../../pushes/contract/stored-file.ts'
import { RENDERED_TEMPLATE, type RenderedTemplate, type TemplateRequest } from '../contract/templates.ts'
import { templateHosts } from '../template-hosts.ts'
import { replaceFixedPasswords } from './fixed-passwords.ts'
import { parseDotEnv } from './interpolate.ts'
import { mapStrings, readCompose, type TemplateCompose } from './template-compose.ts'
import { placeFiles } from './template-files.ts'
import { TemplateSecrets } from './template-secrets.ts'
import { parseFile, readSettings, type TomlSettings } from './template-settings.ts'

/** Secrets that only programs use. */
const INTERNAL = /_FILE_|DB|DATABASE|POSTGRES|_PG|SQL|MARIA|MONGO|REDIS|VALKEY|CLICKHOUSE|SMTP|SALT|JWT/

export interface TemplateSource {
  toml: string
  compose: string
  /** The catalogue and its commit, for the reader. */
  origin: string
}

/** @throws {Error} with the file, the place and the cause */
export function convertTemplate(
  source: TemplateSource,
  request: TemplateRequest,
  existing?: Record<string, string>,
): RenderedTemplate {
  const { project, template } = request
  const secrets = new TemplateSecrets(existing)
  const settings = readSettings(source.toml, templateHosts(request), secrets)
  const require = (name: string): string => secrets.input(name)
  const dotEnv = `APP_NAME=${project}\n${settings.env}`
  const env = parseDotEnv(dotEnv, require)
  // For `env_file`, Compose reads it again, so a line can use a later one.
  const envFile = parseDotEnv(dotEnv, require, env)
  const variables = { get: (name: string) => (name === 'COMPOSE_PROJECT_NAME' ? project : env.get(name)), require }
  const notes = new Set<string>()
  const withHttps = (text: string): string => {
    const changed = settings.domains.reduce(
      (all, { host }) => all.replace(new RegExp(`\\b(http|ws)(?=://${RegExp.escape(host)}(?![\\w.:-]))`, 'g'), '$1s'),
      text,
    )
    if (changed !== text) notes.add("Changed the site's own URLs from HTTP to HTTPS")
    return changed
  }
  const compose = mapStrings(readCompose(source.compose, envFile, variables), withHttps)
  const texts = [...settings.files.map(({ text }) => text), stringify(compose.configs ?? {})]
  const fixed = replaceFixedPasswords(compose.services, texts, secrets)
  const files = placeFiles(compose, mapStrings(settings.files, withHttps), secrets, variables)
  const warnings = [
    `${template} is untested, and comes from ${source.origin}. Read the file before you deploy it`,
    ...socketWarnings(compose),
    ...[...secrets.inputs].map((name) => `The template needs a value from you. Set the secret ${name}`),
    ...fixed.warnings,
    ...addHosts(compose, settings, project),
  ]
  const floating = Object.values(compose.services).flatMap(({ image }) =>
    image && !/:[^/]*\d[^/]*$/.test(image) ? image : [],
  )
  if (floating.length > 0)
    notes.add(
      `These images have no version, so they may have changed since the template was written: ${[...new Set(floating)].join(', ')}`,
    )
  const escaped = mapStrings({ name: project, ...compose }, (text) => secrets.forCompose(text))
  const text = `# Converted from ${template} of ${source.origin}\n${stringify(escaped, { lineWidth: 0, compat: 'yaml-1.1' })}`
  const remarks = (all: string[]): string[] =>
    all.slice(0, REMARKS_MAX).map((each) => cutText(each, REMARK_CHARACTERS_MAX - 1))
  return parseFile('the result', RENDERED_TEMPLATE, () => ({
    files: [{ path: 'compose.yaml', text }, ...files],
    notes: remarks([...fixed.notes, ...notes]),
    warnings: remarks(warnings),
    secrets: secrets.values,
    passwords: Object.keys(secrets.values).filter(
      (name) => /PASS|ADMIN|TOKEN|(API|MASTER)_?KEY/.test(name) && !INTERNAL.test(name),
    ),
  }))
}

/** The plan enforces this, as it does every other grant. This only explains it. */
function socketWarnings({ services }: TemplateCompose): string[] {
  return Object.entries(services).flatMap(([key, { volumes = [] }]) =>
    /(docker|podman)\.sock/.test(stringify(volumes))
      ? `${key} mounts Docker's socket, which gives it root access to the machine and to every project there. Remove that line from its "volumes", or have an admin grant engineSocket`
      : [],
  )
}

/** @returns the steps for the routes that a Compose file cannot express */
function addHosts({ services, networks }: TemplateCompose, { domains }: TomlSettings, project: string): string[] {
  const taken = new Set<string>()
  return [...Map.groupBy(domains, ({ serviceName }) => serviceName)].flatMap(([key, routes]) => {
    const service = Object.hasOwn(services, key) ? services[key] : undefined
    if (!service) throw new Error(`template.toml: a domain routes to ${key}, which docker-compose.yml lacks`)
    // Gateways cannot reach a service that is only in internal networks.
    if (networks && service.networks && Object.keys(service.networks).every((name) => networks[name]?.['internal']))
      networks['p2p-hosts'] = service.networks['p2p-hosts'] = {}
    const ports = routes.map(({ port }) => String(port))
    const [web] = ports
    // Hosts route to a service's first port, and those in `ports` precede those in `expose`.
    if (service.ports?.length) service.ports = [web, ...service.ports.filter((port) => String(port) !== web)]
    service.expose = [...new Set([...ports, ...(service.expose ?? [])])]
    const hosts: string[] = (service['x-p2p-hosts'] = [])
    return routes.flatMap(({ host: name, path = '', port, stripPath }) => {
      const host = `${name}/${path}`.replace(/\/+/g, '/').replace(/\/$/, '')
      if (!/^[\w./-]+$/.test(host + key)) throw new Error(`template.toml: the path or service of a domain is not valid`)
      const isTaken = taken.has(host)
      taken.add(host)
      if (!isTaken && String(port) === web && !stripPath) {
        hosts.push(host)
        return []
      }
      const command = `p2p hosts set ${isTaken ? 'HOST' : host} --service ${project}-${key} --port tcp${port}${stripPath ? ' --strip-prefix' : ''}`
      return `Port ${port} of ${key} has no host yet. After the deploy, run: ${command}`
    })
  })
}
