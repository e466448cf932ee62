import type { Command } from '@commander-js/extra-typings'
import { usageError } from '../../../base/errors.ts'
import { parseDefaultDomain } from '../../../base/net/default-host.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, subcommand, withOutput } from '../../../client/options.ts'
import { connect } from '../../../client/session/connect.ts'
import { domainAdvice } from '../../../client/session/host-advice.ts'
import { show } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  defaultCommand(command).action(wrap(defaultDomain))
}

const defaultCommand = (command: Command) =>
  withOutput(subcommand(command, 'default [domain]', 'Show or set the domain in which new projects get a host'))
    .option('--remove', 'remove the default domain; existing hosts stay')
    .addHelpText('after', '\nExamples:\n  p2p hosts default apps.example\n  p2p hosts default --remove\n')

/** `p2p hosts default [DOMAIN]` */
async function defaultDomain(
  cli: CliContext,
  typed: string | undefined,
  flags: FlagsOf<typeof defaultCommand>,
): Promise<void> {
  if (typed !== undefined && flags.remove) throw usageError('Specify either a domain or --remove')
  const wanted = typed === undefined ? undefined : parseDefaultDomain(typed)
  const session = await connect(cli, flags)
  if (wanted !== undefined) await session.call('PUT /api/default-domain', { body: { domain: wanted } })
  else if (flags.remove) await session.call('DELETE /api/default-domain')
  const { default_domain: domain } = await session.call('GET /api/hosts')
  await show(cli, flags.output, { domain: domain ?? null }, () => (domain === undefined ? '' : `${plain(domain)}\n`))
  if (flags.output !== 'table') return
  if (domain !== undefined) cli.stderr.write(await domainAdvice(session, domain))
  else if (flags.remove) cli.stderr.write('Removed the default domain. Existing hosts stay\n')
  else cli.stderr.write('No default domain. To give new projects an address, run: p2p hosts default DOMAIN\n')
}
