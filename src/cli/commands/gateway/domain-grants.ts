import type { Command } from '@commander-js/extra-typings'
import { relativeTime } from '../../../base/text/relative-time.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, subcommand, withOutput } from '../../../client/options.ts'
import { connect } from '../../../client/session/connect.ts'
import { actorName } from '../../../base/text/actor-name.ts'
import { showRows } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  grantCommand(command).action(wrap(grantDomain))
  listCommand(command).action(wrap(listGrants))
  revokeCommand(command).action(wrap(revokeDomain))
}

const grantCommand = (command: Command) =>
  subcommand(command, 'grant <domain>', "Let a project's members, tokens and pushes add hosts at and below a domain")
    .requiredOption('--project <name>', 'the project that gets the domain')
    .addHelpText('after', '\nExample:\n  p2p hosts grant shop.example --project shop\n')

/** `p2p hosts grant DOMAIN` */
async function grantDomain(cli: CliContext, typed: string, flags: FlagsOf<typeof grantCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const params = { domain: typed, project: flags.project }
  const grant = await session.call('PUT /api/domain-grants/{domain}/{project}', { params })
  const domain = plain(grant.domain)
  const project = plain(grant.project)
  cli.stderr.write(`The project ${project} may now add hosts at and below ${domain}\n`)
  if (!grant.is_project_known)
    cli.stderr.write(
      `warning: there is no project ${project} yet. If that is a typo: p2p hosts revoke ${domain} --project ${project}\n`,
    )
}

const listCommand = (command: Command) =>
  withOutput(subcommand(command, 'grants', 'List the domains that are granted to projects'))

/** `p2p hosts grants` */
async function listGrants(cli: CliContext, flags: FlagsOf<typeof listCommand>): Promise<void> {
  const { grants } = await (await connect(cli, flags)).call('GET /api/domain-grants')
  await showRows(
    cli,
    flags.output,
    grants,
    [
      { title: 'DOMAIN', value: (each) => each.domain },
      { title: 'PROJECT', value: (each) => `${each.project}${each.is_project_known ? '' : ' (not deployed)'}` },
      { title: 'GRANTED', value: (each) => relativeTime(each.set_at_ms, cli.wallMs()) },
      { title: 'BY', value: (each) => actorName(each.by) },
    ],
    'No domain is granted. An admin can grant one with "p2p hosts grant DOMAIN --project NAME"',
  )
}

const revokeCommand = (command: Command) =>
  subcommand(command, 'revoke <domain>', "Revoke a project's domain; its hosts stay").requiredOption(
    '--project <name>',
    'the project that loses the domain',
  )

/** `p2p hosts revoke DOMAIN` */
async function revokeDomain(cli: CliContext, domain: string, flags: FlagsOf<typeof revokeCommand>): Promise<void> {
  const session = await connect(cli, flags)
  await session.call('DELETE /api/domain-grants/{domain}/{project}', { params: { domain, project: flags.project } })
  cli.stderr.write(
    `Revoked ${plain(domain)} from ${plain(flags.project)}. Its hosts stay, and it can still add names below them. See: p2p hosts\n`,
  )
}
