import { type Command, Option } from '@commander-js/extra-typings'
import type { ApiRecovery } from '../../../api/types.ts'
import { RECOVERY_WORDS } from '../../../base/cluster/recovery.ts'
import { RECOVERY_CHOICES } from '../../../deploy/contract/recovery-choice.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, subcommand, withReport } from '../../../client/options.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { show, table } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { connect } from '../../../client/session/connect.ts'

type Generation = NonNullable<ApiRecovery['services']>[number]['in_backup']

export function register(command: Command, wrap: ActionWrapper): void {
  withReport(command).action(wrap(showRecovery))
  confirmRecoveryCommand(command).action(wrap(confirmRecovery))
  command.addHelpText(
    'after',
    `
After a restore, services keep running unchanged and only the operator credential can
sign in until you confirm the recovery.

Examples:
  p2p recovery                                    compare the backup with the cluster
  p2p users remove bob                            repeat a removal made after the backup
  p2p recovery confirm
`,
  )
}

/** `p2p recovery` */
async function showRecovery(cli: CliContext, flags: FlagsOf<typeof withReport>): Promise<void> {
  const session = await connect(cli, flags)
  const recovery = await session.call('GET /api/recovery')
  await show(cli, flags.output, recovery, () => textOf(cli, recovery))
}

const confirmRecoveryCommand = (command: Command) =>
  subcommand(command, 'confirm', 'Confirm the recovery and restore user access')
    .addOption(
      new Option('--services <which>', 'keep the services running on the nodes, or revert to the backup')
        .choices(RECOVERY_CHOICES)
        .default('nodes'),
    )
    .addOption(
      new Option(
        '--hosts <which>',
        'like --services, but for hosts and gateways (default: the value of --services)',
      ).choices(RECOVERY_CHOICES),
    )
    .option('-y, --yes', 'skip the confirmation prompt')

/** `p2p recovery confirm` */
async function confirmRecovery(cli: CliContext, flags: FlagsOf<typeof confirmRecoveryCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const recovery = await session.call('GET /api/recovery')
  if (recovery.pending_since === null) {
    cli.stderr.write('No recovery to confirm\n')
    return
  }
  const { services, hosts } = flags
  const { origin } = wordsOf(recovery)
  const nameOf = (choice: string): string => (choice === 'backup' ? origin : choice)
  if (!flags.yes) {
    cli.stderr.write(textOf(cli, recovery))
    const question = `These users regain access. Services are taken from the ${nameOf(services)}, hosts from the ${nameOf(hosts ?? services)}. Continue?`
    await confirm(cli, question)
  } else if ((hosts ?? services) === 'backup' && recovery.hosts?.length) {
    cli.stderr.write(`These hosts revert to the ${origin}:\n${hostTable(cli, recovery.hosts, origin)}`)
  }
  await session.call('POST /api/recovery/confirm', { body: { services, ...(hosts && { hosts }) } })
  if (flags.yes) cli.stderr.write(missingBundlesText(recovery) || '')
  cli.stderr.write(
    'Recovery confirmed. Users and service accounts can sign in again, and the coordinator has resumed normal operation\n',
  )
}

function wordsOf({ source = 'backup' }: ApiRecovery): { event: string; origin: string } {
  return RECOVERY_WORDS[source]
}

function textOf(cli: CliContext, recovery: ApiRecovery): string {
  const { pending_since: since, services = [], missing_secrets: secrets = [], silent_nodes: silent = [] } = recovery
  if (since === null) return 'No recovery to confirm: the state was not restored, or is already confirmed\n'
  const { people = [], revoked_nodes: revoked = [], acme_credentials: credentials = [] } = recovery
  const { event, origin } = wordsOf(recovery)
  const parts = [
    `The state was ${event} ${relativeTime(Date.parse(since), cli.wallMs())}. Services keep running unchanged until you confirm.\n`,
    services.length === 0
      ? `The services on the nodes match the ${origin}.\n`
      : table(cli, services, [
          { title: 'SERVICE', value: ({ service }) => service },
          { title: `IN THE ${origin.toUpperCase()}`, value: (row) => generationText(row.in_backup) },
          { title: 'ON THE NODES', value: (row) => generationText(row.on_nodes) },
        ]),
    secrets.length > 0 &&
      `The ${origin} lacks the latest values of these secrets. Set them again: ${secrets.map(plain).join(', ')}\n`,
    missingBundlesText(recovery),
    ...silent.map(({ node_id: node, reason }) => `${plain(node)} has not reported its services: ${plain(reason)}\n`),
    ...hostLines(cli, recovery),
    revoked.length > 0 &&
      table(cli, revoked, [
        { title: `REVOKED AFTER ${origin.toUpperCase()}`, value: ({ node_id }) => node_id },
        { title: 'WHEN', value: (row) => relativeTime(Date.parse(row.revoked_at), cli.wallMs()) },
        { title: 'STATUS', value: (row) => (row.is_member ? 'rejoined, remains a member' : 'remains revoked') },
      ]),
    people.length === 0
      ? `The ${origin} has no users or service accounts.\n`
      : table(cli, people, [
          { title: 'REGAINS ACCESS', value: ({ name }) => name },
          { title: 'ROLE', value: ({ role }) => role },
        ]),
    credentials.length > 0 &&
      table(cli, credentials, [
        { title: 'ACME CREDENTIAL', value: ({ label }) => label },
        { title: 'KID', value: ({ kid }) => kid },
      ]),
    `Remove any access that was revoked after the ${origin} (p2p users remove NAME${credentials.length > 0 ? ', p2p acme revoke KID' : ''}), then run: p2p recovery confirm\n`,
  ]
  return parts.filter((part) => part !== false).join('\n')
}

function missingBundlesText({ missing_bundles: services = [] }: ApiRecovery): string | false {
  return (
    services.length > 0 &&
    `No online node has the bundle of these services, so they cannot start on another node. Deploy them again: ${services.map(plain).join(', ')}\n`
  )
}

function hostLines(cli: CliContext, recovery: ApiRecovery): string[] {
  const { hosts = [], gateways = [], silent_gateways: silent = [], source = 'backup' } = recovery
  const { origin } = wordsOf(recovery)
  return [
    ...(hosts.length > 0 ? [hostTable(cli, hosts, origin)] : []),
    ...gateways.map(({ node_id: node, change }) => `Gateway ${plain(node)} was ${change} after the ${origin}.\n`),
    ...silent.map(({ node_id: node, reason }) => `The hosts on gateway ${plain(node)} are unknown: ${plain(reason)}\n`),
    source === 'backup'
      ? 'If this coordinator is a gateway, it stays closed until you confirm. Check its hosts first: p2p hosts\n'
      : 'Gateways keep serving their hosts.\n',
  ]
}

function hostTable(cli: CliContext, hosts: NonNullable<ApiRecovery['hosts']>, origin: string): string {
  return table(cli, hosts, [
    { title: 'HOST', value: (row) => row.host },
    { title: `IN THE ${origin.toUpperCase()}`, value: (row) => row.in_backup ?? '–' },
    { title: 'ON THE GATEWAYS', value: (row) => row.on_nodes ?? '–' },
    { title: 'CHANGED SETTINGS', value: (row) => row.changed_settings.join(', ') },
  ])
}

function generationText(generation: Generation): string {
  return generation === null ? '–' : `${generation.version} (generation ${generation.generation})`
}
