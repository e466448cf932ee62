import { parse } from 'yaml'
import { z } from 'zod'
import type { BackupSettings } from '../../../data/contract/service-backups.ts'
import { PROJECT_BACKUP, resolveBackup, SERVICE_BACKUP_KEYS } from '../project/project-backups.ts'

const KEY = 'x-p2p-backup'
/** A file that matches may have the key, or name another file that has it. */
export const MAY_HAVE_BACKUPS = /x-p2p-backup|\b(?:include|extends)["']?\s*:/

const KEYS = z.object({
  [KEY]: PROJECT_BACKUP.optional(),
  services: z.record(z.string(), z.object({ [KEY]: SERVICE_BACKUP_KEYS.optional() })).default({}),
})

/**
 * Reads the backup settings of each service, by its key.
 * @param yaml the output of `compose config`, whose JSON format omits the extension keys of services
 */
export function composeBackups(
  project: string,
  yaml = '{}',
): { backups: Map<string, BackupSettings | false>; problems: string[] } {
  const backups = new Map<string, BackupSettings | false>()
  const unescaped = (_key: unknown, value: unknown): unknown =>
    typeof value === 'string' ? value.replaceAll('$$', '$') : value
  const { data, error } = KEYS.safeParse(parse(yaml, unescaped))
  const problems = (error?.issues ?? []).map((issue) => {
    const inner = issue.code === 'invalid_union' ? issue.errors.at(-1)?.[0] : undefined
    return `${[...issue.path, ...(inner?.path ?? [])].join('.')}: ${(inner ?? issue).message}`
  })
  for (const [key, service] of Object.entries(data?.services ?? {})) {
    const settings = resolveBackup(project, data?.[KEY], service[KEY])
    if (typeof settings === 'string') problems.push(`services.${key}.${KEY}: ${settings}`)
    else if (settings !== undefined) backups.set(key, settings)
  }
  return { backups, problems }
}
