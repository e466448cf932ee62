import type { Command } from '@commander-js/extra-typings'
import { formatBytes } from '../../../base/binary/bytes.ts'
import type { CliContext } from '../../../client/context.ts'
import { type FlagsOf, subcommand } from '../../../client/options.ts'
import { callMethod } from '../../../client/session/call-method.ts'
import { connect } from '../../../client/session/connect.ts'
import { plain } from '../../../client/terminal/style.ts'

interface FreedSpace {
  reserve_bytes: number
  free_bytes: number
  is_building: boolean
}

export const freeSpaceCommand = (command: Command) =>
  subcommand(command, 'free-space <id>', "Release a full disk's reserve, and delete its build caches")

/** `p2p nodes free-space ID` */
export async function freeSpace(cli: CliContext, node: string, flags: FlagsOf<typeof freeSpaceCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const freed = (await callMethod(session, { method: 'system/free_space', node })) as FreedSpace

  const lines = [
    freed.reserve_bytes > 0
      ? `Released the reserve of ${formatBytes(freed.reserve_bytes)}`
      : 'There was no reserve to release',
    freed.is_building
      ? 'The build caches will be deleted when the current builds have ended'
      : 'Deleted the build caches',
    `${plain(node)} has ${formatBytes(freed.free_bytes)} free. A service that has crashed restarts within a minute`,
    `Now remove what has filled the disk: p2p why ${plain(node)}`,
  ]
  cli.stderr.write(`${lines.join('\n')}\n`)
}
