import { type Command, Option } from '@commander-js/extra-typings'
import type { SnakeCased } from '../../../base/json/field-names.ts'
import { usageError } from '../../../base/errors.ts'
import { GRANT_ALL } from '../../../base/services/scope.ts'
import type { CliContext } from '../../../client/context.ts'
import { type FlagsOf, subcommand, withOutput } from '../../../client/options.ts'
import { connect } from '../../../client/session/connect.ts'
import { show } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import type { AccessStatus } from '../../../deploy/contract/project-access.ts'

export const allowCommand = (command: Command) =>
  withOutput(
    subcommand(
      command,
      'allow <project> [names...]',
      "Show what a project's code may reach, or let it reach other projects or services",
    ),
  )
    .option('--remove', 'withdraw the grants for these names')
    .addOption(new Option('--all', 'let it reach everything').conflicts(['remove', 'none']))
    .addOption(new Option('--none', 'withdraw all its grants').conflicts('remove'))
    .addHelpText(
      'after',
      `
A project hears only its own events, and an environment never calls production. A project with a member, an owner
or a deploy token also calls only its own services. Only an admin can allow more.

Examples:
  p2p projects allow blog
  p2p projects allow blog shop rates          blog calls the project shop and the service rates, and hears their events
  p2p projects allow blog log_collector       blog reads the logs of all projects
  p2p projects allow blog blog-feed/list      this method of blog counts as public
  p2p projects allow blog rates --remove
`,
    )

/** `p2p projects allow PROJECT [NAMES]` */
export async function allow(
  cli: CliContext,
  project: string,
  names: string[],
  flags: FlagsOf<typeof allowCommand>,
): Promise<void> {
  const isForAll = flags.all ?? flags.none
  if (isForAll && names.length > 0) throw usageError('--all and --none take no names. Remove the names or the flag')
  if (flags.remove && names.length === 0) throw usageError('--remove needs a name. To withdraw all grants, use --none')

  const session = await connect(cli, flags)
  const params = { project }
  const named = isForAll ? [GRANT_ALL] : names
  const body = (flags.remove ?? flags.none) ? { remove: named } : { allow: named }
  const status = await (named.length > 0
    ? session.call('POST /api/projects/{project}/access', { params, body })
    : session.call('GET /api/projects/{project}/access', { params }))
  await show(cli, flags.output, status, () => statusText(status))
}

function statusText(status: SnakeCased<AccessStatus>): string {
  const { project, grants, unconfirmed = [], outside_calls: calls } = status
  const callLines = calls.map(({ caller, method, is_granted: isGranted }) => {
    const note = status.is_confined && !isGranted ? ' (now refused)' : ''
    return `  ${caller} → ${method}${note}`
  })
  const lines = [
    reachText(status),
    ...(grants.length > 0 && !grants.includes(GRANT_ALL) ? [`Its grants: ${grants.join(', ')}`] : []),
    ...(calls.length > 0 ? ['Its calls to other services in the last seven days:', ...callLines] : []),
    ...unconfirmedLines(project, unconfirmed),
  ]
  return lines.map((line) => `${plain(line)}\n`).join('')
}

function reachText({
  project,
  is_confined: isConfined,
  environment,
  grants,
  ...status
}: SnakeCased<AccessStatus>): string {
  const granted = grants.length > 0 ? ', apart from its grants' : ''
  if (status.is_inherited) return `The code of ${project} reaches everything, as it did before the upgrade`
  if (grants.includes(GRANT_ALL)) return `The code of ${project} reaches everything, because an admin has allowed that`
  if (isConfined) return `The code of ${project} reaches only its own services${granted}`

  const others = environment === undefined ? 'other productions' : `other environments named ${environment}`
  return `The code of ${project} calls its own services and the public methods of ${others}, and hears only its own events${granted}`
}

function unconfirmedLines(project: string, names: readonly string[]): string[] {
  const command = `p2p projects allow ${project}`
  if (names.length === 0) return []
  if (names.includes(GRANT_ALL))
    return [`To narrow that, name what it needs: ${command} NAME, or use --none. To confirm it, use --all`]

  return [
    `The upgrade added these grants, because ${project} seemed to rely on them: ${names.join(', ')}`,
    `To keep them, run:   ${command} ${names.join(' ')}`,
    `To remove them, run: ${command} ${names.join(' ')} --remove`,
  ]
}
