import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { codeOf } from '../../base/errors.ts'
import { defaultHost } from '../../base/net/default-host.ts'
import type { CliContext } from '../../client/context.ts'
import { connect, type ConnectionFlags } from '../../client/session/connect.ts'
import { plain } from '../../client/terminal/style.ts'
import { BUILT_IN, renderBuiltIn, unknownTemplate } from '../../templates/built-in.ts'
import {
  CATALOGUE_PREFIX,
  RENDERED_TEMPLATE,
  type RenderedTemplate,
  type TemplateRequest,
  TOOL_MS_MAX,
} from '../../templates/contract/templates.ts'

/** Allows for one other request before it. */
export const CATALOGUE_REQUEST_MS_MAX = 2 * TOOL_MS_MAX

/** Writes a template's files into an empty folder. @param shown the folder as the user would type it */
export async function writeTemplate(
  cli: CliContext,
  given: TemplateRequest,
  { folder, shown, flags }: { folder: string; shown: string; flags: ConnectionFlags },
): Promise<void> {
  const example = (given.host ?? given.domain) === undefined ? defaultHost('example', given.project) : undefined
  const request = { ...given, host: given.host ?? example }
  const builtIn = await renderBuiltIn(request)
  const { files, secrets, notes = [], warnings = [] } = builtIn ?? (await renderInCluster(cli, request, flags))
  for (const { path, text } of files) {
    mkdirSync(dirname(join(folder, path)), { recursive: true })
    writeFileSync(join(folder, path), text, { flag: 'wx' })
  }
  // Unlike p2p.yaml, a Compose file cannot have the cluster generate a secret.
  if (!builtIn && Object.keys(secrets).length > 0) {
    writeFileSync(join(folder, '.env'), dotEnvOf(secrets), { flag: 'wx', mode: 0o600 })
    writeFileSync(join(folder, '.gitignore'), '.env\n', { flag: 'wx' })
    notes.push('The generated passwords are in .env, which git ignores. Keep a copy: the data will depend on them')
  }
  if (example) warnings.push(`Replace ${example} with your host throughout the files, or start again with --host`)
  const lines = [
    `Wrote ${shown}: ${files.map(({ path }) => path).join(', ')}`,
    ...notes,
    ...warnings.map((text) => `warning: ${text}`),
  ]
  // A Compose file cannot grant its containers the network itself.
  const target = builtIn ? shown : `${shown} --grant net`
  cli.stderr.write(`${lines.map(plain).join('\n')}
Next:
  p2p plan ${target}      see its services, grants and backups
  p2p deploy ${target}    deploy it
`)
}

/** Compose expands `$` and backslashes in double quotes. */
export function dotEnvOf(values: Readonly<Record<string, string>>): string {
  const quoted = (value: string): string => value.replace(/[\\"]/g, '\\$&').replaceAll('$', () => '$$')
  return Object.entries(values)
    .map(([name, value]) => `${name}="${quoted(value)}"\n`)
    .join('')
}

async function renderInCluster(
  cli: CliContext,
  body: TemplateRequest,
  flags: ConnectionFlags,
): Promise<RenderedTemplate> {
  const session = await connect(cli, flags).catch((error: unknown) => {
    const isTypo = codeOf(error) === 'P2P_CLI_NOT_LOGGED_IN' && !body.template.startsWith(CATALOGUE_PREFIX)
    throw isTypo ? unknownTemplate(body.template, BUILT_IN) : error
  })
  const response = await session.call('POST /api/templates/render', { body, timeoutMs: CATALOGUE_REQUEST_MS_MAX })
  // The schema keeps the paths inside the folder.
  return RENDERED_TEMPLATE.loose().parse(response)
}
