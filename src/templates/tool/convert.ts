/* Converts a template in Dokploy's format to one Compose file whose only variables are its generated secrets. */
import { stringify } from 'yaml'
import { mapStrings } from '../../base/json/nested-strings.ts'
import { cutText } from '../../base/text/cut-text.ts'
import { REMARK_CHARACTERS_MAX, REMARKS_MAX } from '../../pushes/contract/setup.ts'
import { LOGIN_NOTE, RENDERED_TEMPLATE, type RenderedTemplate, type TemplateRequest } from '../contract/templates.ts'
import { templateHosts } from '../template-hosts.ts'
import { replaceFixedPasswords } from './fixed-passwords.ts'
import { parseDotEnv } from './interpolate.ts'
import { addHosts, closePorts } from './template-access.ts'
import { readCompose, type TemplateCompose } from './template-compose.ts'
import { placeFiles } from './template-files.ts'
import { TemplateSecrets } from './template-secrets.ts'
import { parseFile, readSettings } from './template-settings.ts'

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
    ...closePorts(compose),
    ...addHosts(compose, settings, project),
  ]
  const hasLogin = Object.values(compose.services).some((service) => 'x-p2p-login' in service)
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
    notes: remarks([...(hasLogin ? [LOGIN_NOTE] : []), ...fixed.notes, ...notes]),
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
