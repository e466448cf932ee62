import { DATABASE_COPIES, fileObstacleToCopies } from '../../base/services/databases.ts'
import type { AutoCopies } from '../../databases/contract/database-schemas.ts'
import { canHaveCopies, settingsObstacle } from '../../databases/engines/possible-copies.ts'
import { parseDatabaseKey } from './database-keys.ts'
import type { ResolvedKeys } from './service-keys.ts'

interface AutoCopiesContext {
  file: { services: Readonly<Record<string, ResolvedKeys>> }
  flags: { environment?: string | undefined }
  names: ReadonlyMap<string, string>
  /** Set for a preview, a rehearsal and `p2p dev`. */
  isDisposable?: boolean
}

/** Collects what the coordinator has to know of the file to choose the number of copies. @returns undefined if there is no choice */
export function autoCopiesOf(context: AutoCopiesContext, keys: ResolvedKeys): AutoCopies | undefined {
  const { file, flags, names, isDisposable } = context
  if (isDisposable || (keys.copies ?? 'auto') !== 'auto') return undefined

  const obstacleOf = (each: ResolvedKeys): string | undefined =>
    fileObstacleToCopies(each, flags.environment) ??
    (each.database === undefined ? undefined : settingsObstacle(parseDatabaseKey(each.database), each.settings))
  const mayGetCopies = (each: ResolvedKeys): boolean => {
    const { database, bucket, copies } = each
    const isPossible = database === undefined ? bucket !== undefined : canHaveCopies(parseDatabaseKey(database))
    return copies === DATABASE_COPIES || (copies !== 1 && isPossible && obstacleOf(each) === undefined)
  }

  const services = Object.entries(file.services).map(([key, each]) => {
    const { count = 1, every, memory = 0, cpus = 0 } = each
    return {
      service: names.get(key) as string,
      count: every || count === 'every' ? ('every' as const) : count * (mayGetCopies(each) ? DATABASE_COPIES : 1),
      memoryMb: memory,
      cpus,
    }
  })
  return { services, obstacle: obstacleOf(keys) }
}
