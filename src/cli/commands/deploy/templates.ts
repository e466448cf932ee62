import type { Command } from '@commander-js/extra-typings'
import { codeOf } from '../../../base/errors.ts'
import { cutText } from '../../../base/text/cut-text.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, subcommand, withReport } from '../../../client/options.ts'
import { connect } from '../../../client/session/connect.ts'
import { showRows } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { BUILT_IN } from '../../../templates/built-in.ts'
import { CATALOGUE_REQUEST_MS_MAX } from '../../deploy/write-template.ts'

const TESTED = { yes: 'yes', 'stand-in': 'with a stand-in image', no: 'untested' }

export function register(command: Command, wrap: ActionWrapper): void {
  listCommand(command).action(wrap(list))
  connectCommand(command).action(wrap(connectCatalogue))
  disconnectCommand(command).action(wrap(disconnectCatalogue))
}

const listCommand = (command: Command) =>
  withReport(command).addHelpText(
    'after',
    '\nExamples:\n  p2p templates\n  p2p init blog --template wordpress\n  p2p templates connect https://github.com/Dokploy/templates.git\n',
  )

/** `p2p templates` */
async function list(cli: CliContext, flags: FlagsOf<typeof listCommand>): Promise<void> {
  const found = await connect(cli, flags)
    .then((session) => session.call('GET /api/templates'))
    .catch((error: unknown) => {
      const isOffline = codeOf(error) === 'P2P_CLI_NOT_LOGGED_IN' || codeOf(error) === 'P2P_CLI_UNREACHABLE'
      if (!isOffline || (flags.profile ?? flags.url) !== undefined) throw error
      return void cli.stderr.write('Not connected to a cluster, so only the built-in templates are listed\n')
    })
  await showRows(
    cli,
    flags.output,
    found?.templates ?? BUILT_IN,
    [
      { title: 'TEMPLATE', value: ({ name }) => name },
      { title: 'TESTED', value: ({ tested }) => TESTED[tested] },
      { title: 'DESCRIPTION', value: ({ description }) => cutText(description, 70) },
    ],
    'No templates',
  )
  if (flags.output !== 'table') return
  if (found?.catalogue)
    cli.stderr.write(`Catalogue: ${plain(found.catalogue.url)} at ${plain(found.catalogue.commit)}\n`)
  cli.stderr.write('To use one, run: p2p init NAME --template TEMPLATE\n')
}

const connectCommand = (command: Command) =>
  subcommand(
    command,
    'connect <repository>',
    "Connect or update the catalogue: a public git repository in Dokploy's format",
  ).option('--commit <hash>', 'pin this commit instead of the current head')

/** `p2p templates connect URL` */
async function connectCatalogue(cli: CliContext, url: string, flags: FlagsOf<typeof connectCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const { commit, templates } = await session.call('PUT /api/templates/catalogue', {
    body: { url, commit: flags.commit },
    timeoutMs: CATALOGUE_REQUEST_MS_MAX,
  })
  cli.stderr.write(
    `Connected ${plain(url)}, pinned to ${plain(commit)}. Untested templates: ${templates.length}. See: p2p templates\n`,
  )
}

const disconnectCommand = (command: Command) => subcommand(command, 'disconnect', 'Disconnect the catalogue')

/** `p2p templates disconnect` */
async function disconnectCatalogue(cli: CliContext, flags: FlagsOf<typeof disconnectCommand>): Promise<void> {
  await (await connect(cli, flags)).call('DELETE /api/templates/catalogue')
  cli.stderr.write('Disconnected the catalogue. Projects keep their files\n')
}
