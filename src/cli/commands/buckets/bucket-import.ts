import type { Command } from '@commander-js/extra-typings'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withChange } from '../../../client/options.ts'
import { connect } from '../../../client/session/connect.ts'
import { BUCKET_ARGUMENT, findBucket } from '../../../client/session/find-database.ts'
import { reportOperation } from '../../../client/session/follow/follow-operation.ts'

export function registerImport(command: Command, wrap: ActionWrapper): void {
  importCommand(command).action(wrap(importVolume))
}

const importCommand = (command: Command) =>
  withChange(
    command
      .command('import')
      .argument(...BUCKET_ARGUMENT)
      .argument('<volume>', 'a volume of the same project, or VOLUME/FOLDER')
      .description("Copy a volume's files into a bucket, without replacing what the app has stored there"),
  ).option('--prefix <folder>', 'put this and a slash in front of every key')

/** `p2p bucket import NAME VOLUME[/FOLDER]` */
async function importVolume(
  cli: CliContext,
  name: string,
  source: string,
  flags: FlagsOf<typeof importCommand>,
): Promise<number> {
  const session = await connect(cli, flags)
  const { service } = await findBucket(session, name)

  const [volume = '', ...folders] = source.split('/').filter((part) => part !== '')
  const body = { volume, folder: folders.join('/') || undefined, prefix: flags.prefix }
  const started = await session.call('POST /api/buckets/{service}/import', { params: { service }, body })
  return reportOperation(cli, session, started, flags)
}
