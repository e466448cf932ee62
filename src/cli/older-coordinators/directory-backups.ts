import { CliError, DeployError } from '../../base/errors.ts'
import { spanText } from '../../base/text/relative-time.ts'
import type { RestoreRequest } from '../../backups/contract/restores.ts'
import type { ServiceBackupStatus } from '../../backups/contract/service-backups.ts'
import type { CliContext } from '../../client/context.ts'
import { findDirectories } from '../../client/session/backup-directories.ts'
import type { Session } from '../../client/session/connect.ts'
import { followBackup } from '../../client/session/follow/follow-backup.ts'

/* A coordinator of 3.3 or 3.4 restores one data directory at a time. */

/** @param confirm shows the consequences, and rejects unless the user accepts them. @returns the exit code */
export async function restoreEach(
  cli: CliContext,
  session: Session,
  { name, id, into, node, without_isolation: withoutIsolation }: RestoreRequest,
  confirm: (consequences: readonly string[]) => Promise<void>,
): Promise<number> {
  const all = await findDirectories(session, name)
  const pairs = await pairsOf(session, all, into)
  const details = (each: string) => session.call('GET /api/backups/{name}', { params: { name: each } })
  const age = (time: string): string => spanText(cli.wallMs() - Date.parse(time))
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
  await confirm(lines)
  for (const { name: each, ...body } of steps) {
    const started = await session.call('POST /api/backups/{name}/restore', {
      params: { name: each },
      body: { ...body, node, without_isolation: withoutIsolation },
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
