import type { Command } from '@commander-js/extra-typings'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, subcommand, withReport } from '../../../client/options.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { showRows } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { readTextFile } from '../../../client/read-text-file.ts'
import { connect } from '../../../client/session/connect.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  withReport(command).action(wrap(listCerts))
  addCertCommand(command).action(wrap(addCert))
  renewCertCommand(command).action(wrap(renewCert))
  removeCertCommand(command).action(wrap(removeCert))
}

/** `p2p certs`: lists the certificates issued for hosts and those uploaded by users. */
async function listCerts(cli: CliContext, flags: FlagsOf<typeof withReport>): Promise<void> {
  const session = await connect(cli, flags)
  const [{ hosts }, { certificates }] = await Promise.all([
    session.call('GET /api/hosts'),
    session.call('GET /api/certificates'),
  ])
  const ordered = new Map(
    hosts.flatMap(({ host: name, certificate }) => {
      const [hostName] = name.split('/') as [string]
      const isCustom = certificates.some(({ names }) => names.some((each) => isFor(each, hostName)))
      return certificate && !isCustom ? [[hostName, certificate] as const] : []
    }),
  )
  const rows = [
    ...certificates.map(({ names, issuer, ends_at_ms: endsMs, by }) => ({ names, issuer, endsMs, by })),
    ...[...ordered].map(([name, { ends_at_ms: endsMs, is_public: isPublic, problem }]) => ({
      names: [name],
      issuer: isPublic ? 'public CA' : `cluster CA${problem === undefined ? '' : `: ${problem}`}`,
      endsMs,
      by: undefined,
    })),
  ]
  await showRows(
    cli,
    flags.output,
    rows,
    [
      { title: 'NAMES', value: ({ names }) => names.join(', ') },
      { title: 'ISSUED BY', value: ({ issuer }) => issuer },
      {
        title: 'EXPIRES',
        value: ({ endsMs }) => (endsMs === undefined ? undefined : relativeTime(endsMs, cli.wallMs())),
      },
      { title: 'UPLOADED BY', value: ({ by }) => by },
    ],
    'No certificates. Add a host with "p2p hosts set NAME --service SERVICE"',
  )
}

const addCertCommand = (command: Command) =>
  subcommand(command, 'add', 'Upload a custom certificate and use it for all matching hosts')
    .requiredOption('--cert <file>', 'certificate and chain (PEM)')
    .requiredOption('--key <file>', 'private key (PEM)')
    .addHelpText(
      'after',
      `
Examples:
  p2p certs add --cert fullchain.pem --key privkey.pem
  certbot renew --deploy-hook 'p2p certs add --cert $RENEWED_LINEAGE/fullchain.pem --key $RENEWED_LINEAGE/privkey.pem'
`,
    )

/** `p2p certs add` */
async function addCert(cli: CliContext, { cert, key, ...flags }: FlagsOf<typeof addCertCommand>): Promise<void> {
  const body = { certificate: await readTextFile(cli, cert), key: await readTextFile(cli, key) }
  const session = await connect(cli, flags)
  const added = await session.call('POST /api/certificates', { body })
  const ends = relativeTime(added.ends_at_ms, cli.wallMs())
  cli.stderr.write(
    `Added certificate for ${added.names.map(plain).join(', ')}, issued by ${plain(added.issuer)}, expires ${ends}\n`,
  )
  if (added.warning !== undefined) cli.stderr.write(`Warning: ${plain(added.warning)}\n`)
}

const removeCertCommand = (command: Command) => subcommand(command, 'remove <name>', 'Remove a custom certificate')

/** `p2p certs remove NAME` */
async function removeCert(cli: CliContext, name: string, flags: FlagsOf<typeof removeCertCommand>): Promise<void> {
  const session = await connect(cli, flags)
  await session.call('DELETE /api/certificates/{name}', { params: { name } })
  cli.stderr.write(`Removed the custom certificate for ${plain(name)}\n`)
}

const renewCertCommand = (command: Command) =>
  subcommand(command, 'renew <name>', 'Order a new certificate from the public CA now')

/** `p2p certs renew NAME` */
async function renewCert(cli: CliContext, name: string, flags: FlagsOf<typeof renewCertCommand>): Promise<void> {
  const session = await connect(cli, flags)
  await session.call('POST /api/certificates/{name}/renew', { params: { name } })
  cli.stderr.write('Certificate ordered. Run "p2p hosts" to see the result\n')
}

function isFor(name: string, host: string): boolean {
  return name === host || name === `*${host.slice(host.indexOf('.'))}`
}
