import { cutReason, cutText } from '../../base/text/cut-text.ts'
import { messageOf } from '../../base/errors.ts'
import { unloggedNotes } from '../contract/service-backups.ts'
import type { RecoveryInput, DatabaseEngine } from '../../databases/engines/engine.ts'
import { engineOfFormat, physicalBackupsOf } from '../../databases/engines/engines.ts'
import { script } from '../../databases/engines/script.ts'
import { factsOf, type ScriptRunner } from '../../databases/engines/service-script.ts'

/*
 * A database that is empty or locks everybody out passes a health check too. So the temporary server's databases are opened with the credentials
 * that the service has now, and compared with what was recorded. The log may have dropped tables, but the recovery checks the server's identity.
 */

const OPENING = 'Opening the restored databases'
const DETAIL_CHARACTERS_MAX = 3_000

type Source = Pick<RecoveryInput, 'task' | 'signal'>

/**
 * Checks the data that is about to replace a service's. A table may have been dropped during the backup, so a missing one is only a warning.
 * @returns warnings
 */
export async function checkRestore(run: ScriptRunner, source: Source): Promise<string[]> {
  const { dumps } = engineOfFormat(source.task.format) ?? {}
  // Such a server has no accounts in its data, and reads the data when the service starts.
  if (!dumps || dumps.loadsOffline) return []
  const { shortfall, warnings } = await inspect(run, source, dumps)
  return [...(shortfall === undefined ? [] : [shortfall]), ...warnings].map((text) => cutReason(`Warning: ${text}`))
}

/** Checks a test restore, whose server may still be starting. @returns the end of the sentence that describes it */
export async function checkTestRestore(run: ScriptRunner, source: Source): Promise<string> {
  const { task, signal } = source
  const { dumps } = engineOfFormat(task.format) ?? {}
  if (!dumps) return ''
  const line = `${script('scripts/common.sh')}await sh -c "$P2P_BACKUP_FACTS"`
  await run({ title: OPENING, line, env: { P2P_BACKUP_FACTS: dumps.facts }, signal })
  const { tables, shortfall, warnings } = await inspect(run, source, dumps)
  if (shortfall !== undefined) throw new Error(shortfall)
  const when = task.replay ? ` as of ${task.replay.until}` : ''
  const contents = tables === undefined ? '' : `, and has ${tables} ${tables === 1 ? 'table' : 'tables'}${when}`
  return cutText([contents, ...warnings].join('. Warning: '), DETAIL_CHARACTERS_MAX)
}

/** @throws if a database cannot be opened, or nothing is left of the tables */
async function inspect(
  run: ScriptRunner,
  { task, signal }: Source,
  { facts: line, login }: DatabaseEngine['dumps'],
): Promise<{ tables: number | undefined; shortfall: string | undefined; warnings: string[] }> {
  const facts = await factsOf(run, { title: OPENING, line, signal })
  const tables = facts['tables'] === undefined ? undefined : Number(facts['tables'])
  const shortfall =
    !task.replay && tables !== undefined && tables < (task.tables ?? 0)
      ? `The restored database has ${tables} tables, but had ${task.tables} when its backup began`
      : undefined
  const dropped =
    facts['invalid'] &&
    `DROP DATABASE had already begun for ${facts['invalid']}, which cannot be opened. To get it back, restore to an earlier time`
  const loss = dropped ?? shortfall
  if (tables === 0 && task.tables && loss) throw new Error(loss)
  const warnings = dropped ? [dropped] : []
  const found = { unlogged: facts['unlogged'] }
  // The user has been told about the tables that the backup recorded.
  if (physicalBackupsOf(task.format) && found.unlogged !== task.server?.unlogged)
    warnings.push(...unloggedNotes(task.directory, found))
  if (login !== undefined)
    await run({ title: "Signing in with the service's variables", line: login, signal }).catch((error: unknown) => {
      signal.throwIfAborted()
      warnings.push(messageOf(error))
    })
  return { tables, shortfall, warnings }
}
