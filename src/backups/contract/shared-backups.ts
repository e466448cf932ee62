import type { BackupSettings } from './service-backups.ts'

/** Returns the settings of a directory: its owner's, or else those of the first user with settings. Only the owner's dump command applies to it. */
export function settingsOfDirectory(
  directory: string,
  users: readonly { service: string; backup?: BackupSettings | false | null | undefined }[],
): BackupSettings | undefined {
  const owned = users.find(({ service }) => service === directory)?.backup
  const other = users.find(({ backup }) => backup)?.backup
  if (owned || !other) return owned || undefined
  const { dump: _dump, load: _load, ...files } = other
  return files
}
