import { withoutUndefined } from '../../base/json/without-undefined.ts'
import type { ChosenBackups } from './service-backups.ts'

/** Each of these chooses how the data is read, so they exclude each other. */
const METHOD_KEYS = ['dump', 'load', 'files', 'live', 'logical', 'continuous'] as const

/** Changes the settings that `own` names. A new method replaces the earlier one, and credentials never reach another destination. */
export function overrideSettings(base: ChosenBackups, own: ChosenBackups): ChosenBackups {
  const kept = { ...base }
  if (METHOD_KEYS.some((key) => own[key])) for (const key of METHOD_KEYS) if (kept[key]) kept[key] = undefined
  if (own.to !== undefined && own.to !== base.to) kept.credentials = undefined

  return withoutUndefined({ ...kept, ...withoutUndefined(own) })
}

/** Returns the settings of a directory: its owner's, or else those of the first user with settings. Only the owner's dump command applies to it. */
export function settingsOfDirectory(
  directory: string,
  users: readonly { service: string; backup?: ChosenBackups | false | null | undefined }[],
): ChosenBackups | undefined {
  const owned = users.find(({ service }) => service === directory)?.backup
  const other = users.find(({ backup }) => backup)?.backup
  if (owned || !other) return owned || undefined
  const { dump: _dump, load: _load, ...files } = other
  return files
}
