import type { Command } from '@commander-js/extra-typings'
import { ACME_CREDENTIAL } from '../../../base/services/bounds.ts'
import { usageError } from '../../../base/errors.ts'
import { parseDuration } from '../../../config/index.ts'
import type { CliContext } from '../../../client/context.ts'
import {
  type ActionWrapper,
  collect,
  countOption,
  type FlagsOf,
  subcommand,
  withOutput,
} from '../../../client/options.ts'
import { relativeTime, spanText } from '../../../base/text/relative-time.ts'
import { show, showRows } from '../../../client/terminal/show.ts'
import { connect } from '../../../client/session/connect.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  createAcmeCredentialCommand(command).action(wrap(createAcmeCredential))
  listAcmeCredentialsCommand(command).action(wrap(listAcmeCredentials))
  revokeAcmeCredentialCommand(command).action(wrap(revokeAcmeCredential))
}

const createAcmeCredentialCommand = (command: Command) =>
  withOutput(subcommand(command, 'create <label>', 'Create an ACME credential (its key is shown only once)'))
    .option('--name <name>', 'allowed name: a hostname, *.DOMAIN or an IP address (repeatable)', collect)
    .addOption(
      countOption(
        '--uses <count>',
        'number of accounts that can register with the credential',
        1,
        ACME_CREDENTIAL.usesMax,
      ).default(1),
    )
    .option('--ttl <duration>', 'how long the credential can be used to register, such as 24h', '24h')
    .addHelpText(
      'after',
      `
Examples:
  p2p acme create web-server --name www.corp.internal
  p2p acme create printers --name '*.print.corp.internal' --uses 20
`,
    )

/** `p2p acme create LABEL` */
async function createAcmeCredential(
  cli: CliContext,
  label: string,
  flags: FlagsOf<typeof createAcmeCredentialCommand>,
): Promise<void> {
  const ttlMs = parseDuration(flags.ttl)
  if (ttlMs === undefined || ttlMs < ACME_CREDENTIAL.ttlSMin * 1_000 || ttlMs > ACME_CREDENTIAL.ttlSMax * 1_000) {
    const longest = `${ACME_CREDENTIAL.ttlSMax / 86_400}d`
    throw usageError(`Invalid --ttl "${flags.ttl}": expected a duration from 1m to ${longest}`)
  }
  const session = await connect(cli, flags)
  const body = { label, names: flags.name ?? [], uses: flags.uses, ttl_s: ttlMs / 1_000 }
  const created = await session.call('POST /api/acme/credentials', { body })
  const { kid, expires_at_ms: endMs } = created.facts
  await show(
    cli,
    flags.output,
    created,
    () => `directory  ${created.directory}\nkid        ${kid}\nhmac key   ${created.hmac_key}\n`,
  )
  const first = exampleName(created.facts.names)
  // Quoted because zsh treats the brackets of an IPv6 address as a glob.
  const directory = created.directory.includes('[') ? `'${created.directory}'` : created.directory
  cli.stderr.write(`The key is shown only once. Register an account within ${spanText(endMs - cli.wallMs())}. For example, with lego on ${first}:
  LEGO_CA_CERTIFICATES=ca.pem lego --server ${directory} --accept-tos --email you@example.test \\
    --eab --kid ${kid} --hmac KEY --http --domains ${first} run
Run the renewal daily from cron or a timer. When renewing, lego requires the credential options but ignores their values:
  LEGO_CA_CERTIFICATES=ca.pem lego --server ${directory} --email you@example.test \\
    --eab --kid ${kid} --hmac unused --http --domains ${first} renew
ca.pem is the cluster's root certificate: p2p ca show --output json | jq -r .ca_certificate
`)
}

/**
 * Returns a hostname for the example command. A leading `*` is replaced for two reasons: a client cannot order a certificate for the wildcard
 * itself, and a shell would expand the `*`.
 */
function exampleName([first = 'www.example.internal']: readonly string[]): string {
  return first.replace(/^\*\./, 'NAME.')
}

const listAcmeCredentialsCommand = (command: Command) =>
  withOutput(subcommand(command, 'list', 'List ACME credentials'))

/** `p2p acme list` */
async function listAcmeCredentials(cli: CliContext, flags: FlagsOf<typeof listAcmeCredentialsCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const { credentials } = await session.call('GET /api/acme/credentials')
  await showRows(
    cli,
    flags.output,
    credentials,
    [
      { title: 'KID', value: (one) => one.kid },
      { title: 'LABEL', value: (one) => one.label },
      { title: 'NAMES', value: (one) => one.names.join(', ') || 'any validated name' },
      { title: 'USES LEFT', value: (one) => one.uses_left, align: 'right' },
      { title: 'EXPIRES', value: (one) => relativeTime(one.expires_at_ms, cli.wallMs()) },
    ],
    'No ACME credentials. Create one with "p2p acme create LABEL"',
  )
}

const revokeAcmeCredentialCommand = (command: Command) =>
  subcommand(command, 'revoke <kid>', 'Revoke a credential and the accounts registered with it')

/** `p2p acme revoke KID` */
async function revokeAcmeCredential(
  cli: CliContext,
  kid: string,
  flags: FlagsOf<typeof revokeAcmeCredentialCommand>,
): Promise<void> {
  const session = await connect(cli, flags)
  await session.call('DELETE /api/acme/credentials/{kid}', { params: { kid } })
  cli.stderr.write(`Revoked credential ${kid} and its accounts\n`)
}
