import type { DatabaseVersion } from '../../base/services/databases.ts'
import { serverOf } from './engines.ts'
import { conflictingSetting } from './replication.ts'

export function canHaveCopies({ kind, version }: DatabaseVersion): boolean {
  const { replication } = serverOf(kind)
  return replication !== undefined && Number.parseInt(version, 10) >= (replication.oldestMajor ?? 0)
}

/** Says, as a clause, which of a server's settings would keep copies from protecting its data. */
export function settingsObstacle(
  { kind }: Pick<DatabaseVersion, 'kind'>,
  settings: Readonly<Record<string, string | number | boolean>> = {},
): string | undefined {
  const { replication } = serverOf(kind)
  const conflict = replication && conflictingSetting(replication, settings)
  return conflict && `copies would not protect its data with this value of ${conflict.name}`
}
