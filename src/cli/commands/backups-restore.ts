import type { Command } from '@commander-js/extra-typings'
import { CliError, DeployError } from '../../base/errors.ts'
import type { ServiceBackupStatus } from '../../data/contract/service-backups.ts'
import { confirm } from '../confirm.ts'
import type { CliContext } from '../context.ts'
import { type ActionWrapper, type FlagsOf, withConnection } from '../options.ts'
import { spanText } from '../output/relative-time.ts'
import { plain } from '../output/style.ts'
import { findDirectories } from '../session/backup-directories.ts'
import { connect, type Session } from '../session/connect.ts'
import { followBackup } from '../session/follow/follow-backup.ts'

export function registerRestore(command: Command, wrap: ActionWrapper): void {
  restoreCommand(command).action(wrap(restore))
}

const restoreCommand = (command: Command) =>
  withConnection(
    command
      .command('restore')
      .arguments('<name> [id]')
      .description("Replace a service's data with a backup, by default the newest"),
  )
    .option('--node <id>', 'node to run the service on afterwards, if its own is lost')
    .option('--into <name>', 'another service or project that receives the data, such as a staging copy')
    .option('--without-isolation', "let the temporary copy that loads a dump keep the service's grants and uses")
    .option('-y, --yes', 'skip the confirmation prompt')

type RestoreFlags = FlagsOf<typeof restoreCommand>

/** `p2p backups restore NAME [ID]` */
async function restore(cli: CliContext, name: string, id: string | undefined, flags: RestoreFlags): Promise<number> {
  const session = await connect(cli, flags)
  const { node } = flags
  const all = await findDirectories(session, name)
  const pairs = await pairsOf(session, all, flags.into)
  const details = (each: string) => session.call('GET /api/backups/{name}', { params: { name: each } })
  const age = (time: string): string => spanText(cli.wallMs() - Date.parse(time))
  // The repository may have newer backups than a restored coordinator knows of.
  for (const { source, target } of pairs) {
    const body = {
      node: node ?? (source.restore_node === undefined || target.restore_node ? undefined : target.node_id),
    }
    if (target.restore_node !== undefined && node === undefined && target.restore_node !== target.node_id) {
      const fix = `To restore it on another node, add --node ${target.restore_node}`
      throw new DeployError(
        'P2P_DEPLOY_REFUSED',
        `${target.node_id}, which has the data of ${target.name}, is offline. ${fix}`,
      )
    }
    const scan = await session.call('POST /api/backups/{name}/scan', { params: { name: source.name }, body })
    if ((await followBackup(cli, session, source.name, scan)).state === 'failed') return 1
  }
  const steps: { name: string; id: string; into: string }[] = []
  const lines: string[] = []
  const carried = new Set<string>()
  for (const { source, target } of pairs) {
    const backup = (await details(source.name)).backups.find((each) => id === undefined || each.id === id)
    if (!backup || (carried.has(source.name) && source === target)) continue
    steps.push({ name: source.name, id: backup.id, into: target.name })
    lines.push(
      source === target
        ? `${target.name} goes back to backup ${backup.id}, and loses the changes of the last ${age(backup.time)}`
        : `All data of ${target.name} is replaced with backup ${backup.id} of ${source.name}, which is ${age(backup.time)} old`,
    )
    for (const other of target.restore_node === undefined ? [] : (await details(target.name)).group) {
      if (carried.has(other)) continue
      carried.add(other)
      const { last_good: good } = await details(other)
      const fate = good ? `loses the changes of the last ${age(good.time)}` : 'has no backup, so it starts empty'
      lines.push(`${other} must be on the same node, and ${fate}`)
    }
  }
  if (steps.length === 0) {
    const what = id === undefined ? 'no backups' : `no backup ${id}. List them with: p2p backups ${name}`
    throw new DeployError('P2P_DEPLOY_REFUSED', `${name} has ${what}`)
  }
  const skipped = all
    .map((each) => each.name)
    .filter((each) => !carried.has(each) && steps.every((step) => step.name !== each))
  if (id === undefined && skipped.length > 0)
    lines.push(`Not restored, because they have no data of their own or no known backup: ${skipped.join(', ')}`)
  const offline = pairs.flatMap(({ target }) =>
    [undefined, target.node_id].includes(target.restore_node) ? [] : (target.node_id ?? []),
  )
  for (const nodeId of new Set(offline))
    lines.push(
      `Make sure that ${nodeId} is switched off. If it is only cut off, it keeps accepting writes, which are not merged`,
    )
  for (const line of lines) cli.stderr.write(`${plain(line)}\n`)
  if (!flags.yes)
    await confirm(cli, 'The service is stopped meanwhile, and its current data is kept on its node. Continue?', '--yes')
  for (const { name: each, ...body } of steps) {
    const started = await session.call('POST /api/backups/{name}/restore', {
      params: { name: each },
      body: { ...body, node, without_isolation: flags.withoutIsolation },
    })
    if ((await followBackup(cli, session, each, started, { subject: body.into })).state === 'failed') return 1
  }
  return 0
}

/** Pairs each directory that has backups with the one that receives them. Those of two projects are matched by the rest of their names. */
async function pairsOf(
  session: Session,
  all: readonly ServiceBackupStatus[],
  into: string | undefined,
): Promise<{ source: ServiceBackupStatus; target: ServiceBackupStatus }[]> {
  const backedUp = all.filter((each) => each.last_good ?? (each.has_data && each.settings))
  const sources = backedUp.length > 0 ? backedUp : all.slice(0, 1)
  if (into === undefined) return sources.map((source) => ({ source, target: source }))
  const targets = await findDirectories(session, into)
  const localName = ({ name: full, project = '' }: ServiceBackupStatus): string =>
    full.startsWith(project) ? full.slice(project.length) : full
  return sources.map((source) => {
    const isOnlyPair = sources.length === 1 && targets.length === 1
    const target = targets.find((each) => isOnlyPair || localName(each) === localName(source))
    if (target) return { source, target }
    const choices = targets.map((each) => each.name).join(', ')
    throw new CliError(
      'P2P_CLI_USAGE',
      `Nothing in ${into} corresponds to ${source.name}. Restore ${source.name} by itself, into one of: ${choices}`,
    )
  })
}
