import { messageOf } from '../../base/errors.ts'
import { nodeList } from '../../base/cluster/peer-paths.ts'
import { DATABASE_COPIES } from '../../base/services/databases.ts'
import type { DataSafety } from '../../machines/contract/data-safety.ts'
import type { CliContext } from '../context.ts'
import { plain } from '../terminal/style.ts'
import type { Session } from './connect.ts'
import { followBackup } from './follow/follow-backup.ts'
import { reportOperation } from './follow/follow-operation.ts'

/** The data that gets each protection. */
export type Protection = Record<DataSafety['offers'][number], readonly DataSafety[]>

export async function readDataSafety(session: Session): Promise<DataSafety[]> {
  return (await session.call('GET /api/data-safety')).data
}

export function offeredProtection(all: readonly DataSafety[]): Protection {
  return {
    backups: all.filter(({ offers }) => offers.includes('backups')),
    copies: all.filter(({ offers }) => offers.includes('copies')),
  }
}

/** Describes what {@link protectData} does. It is empty if there is nothing to do. */
export function protectionLines({ backups, copies }: Protection): string[] {
  const names = (some: readonly DataSafety[]): string => nodeList(some.map(({ name }) => name))
  const lines: string[] = []
  if (backups.length > 0)
    lines.push(`Existing data gets the default backups, PostgreSQL continuously: ${names(backups)}.`)
  if (copies.length > 0)
    lines.push(`Existing data gets ${DATABASE_COPIES} copies, for which each server restarts once: ${names(copies)}.`)
  return lines
}

/** Backs the data up before its servers restart. One failure does not keep the rest unprotected. @returns whether all has worked */
export async function protectData(
  cli: CliContext,
  session: Session,
  { backups, copies }: Protection,
): Promise<boolean> {
  const results: boolean[] = []
  const reportFailure = (error: unknown): boolean => {
    cli.stderr.write(`${plain(messageOf(error))}\n`)
    return false
  }

  for (const { name } of backups) results.push(await applyDefaultBackups(cli, session, name).catch(reportFailure))
  for (const project of new Set(copies.flatMap((each) => each.project ?? [])))
    results.push(await addCopies(cli, session, project).catch(reportFailure))
  return !results.includes(false)
}

/** Gives existing data the default schedule, and waits for its first backup. @returns whether that has worked */
export async function applyDefaultBackups(cli: CliContext, session: Session, name: string): Promise<boolean> {
  const params = { name }
  const scheduling = await session.call('POST /api/backups/{name}/default', { params })
  if ((await followBackup(cli, session, name, scheduling)).state === 'failed') return false

  // A backup of this data would hide the earlier ones, which the user may be about to restore.
  const { operations, has_unrestored: hasUnrestored } = await session.call('GET /api/backups/{name}', { params })
  if (hasUnrestored) return true

  const running = operations.find(({ kind, state }) => kind === 'backup' && state === 'running')
  const first = running ?? (await session.call('POST /api/backups/{name}/run', { params }))
  return (await followBackup(cli, session, name, first)).state !== 'failed'
}

async function addCopies(cli: CliContext, session: Session, project: string): Promise<boolean> {
  const { operation } = await session.call('POST /api/projects/{project}/copies', { params: { project } })
  return !operation || (await reportOperation(cli, session, operation, { output: 'table' })) === 0
}
