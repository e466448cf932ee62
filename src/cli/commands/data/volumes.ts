import type { Command } from '@commander-js/extra-typings'
import { formatBytes } from '../../../base/binary/bytes.ts'
import { DATA_LIST_MS_MAX } from '../../../data/contract/time-limits.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withReport } from '../../../client/options.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { show, table } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { connect } from '../../../client/session/connect.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  withReport(command).action(wrap(volumes))
  command.addHelpText(
    'after',
    `
Lists each data directory with the volumes in it, including the private data of services and data
that is not in use. To restore or delete a row that has a COPY, use p2p data.

Examples:
  p2p volumes
`,
  )
}

/** `p2p volumes` */
async function volumes(cli: CliContext, flags: FlagsOf<typeof withReport>): Promise<void> {
  const session = await connect(cli, flags)
  // The coordinator's own time limit must pass first, because it then still answers.
  const listed = await session.call('GET /api/volumes', { timeoutMs: DATA_LIST_MS_MAX + 10_000 })
  await show(cli, flags.output, listed, () =>
    listed.directories.length === 0
      ? 'No data was found\n'
      : table(cli, listed.directories, [
          { title: 'PROJECT', value: ({ project }) => project },
          { title: 'DIRECTORY', value: ({ directory }) => directory },
          { title: 'VOLUMES', value: (row) => row.volumes.join(', ') || undefined },
          { title: 'USED BY', value: ({ services }) => services.join(', ') || undefined },
          { title: 'NODE', value: (row) => row.node_id },
          { title: 'STATE', value: ({ state }) => state },
          { title: 'SIZE', value: ({ size_bytes: size }) => (size === null ? 'unknown' : formatBytes(size)) },
          {
            title: 'LAST BACKUP',
            value: ({ last_backup: time }) => (time ? relativeTime(Date.parse(time), cli.wallMs()) : 'none'),
          },
          { title: 'COPY', value: (row) => row.copy_id, isOptional: true },
        ]),
  )
  for (const { node_id: node, reason } of listed.silent_nodes)
    cli.stderr.write(`${plain(node)} may have more data: ${plain(reason)}\n`)
}
