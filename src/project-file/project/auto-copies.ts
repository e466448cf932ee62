import { DATABASE_COPIES, fileObstacleToCopies } from '../../base/services/databases.ts'
import type { AutoCopies } from '../../databases/contract/database-schemas.ts'
import type { ResolvedKeys } from './service-keys.ts'

interface AutoCopiesContext {
  file: { services: Readonly<Record<string, ResolvedKeys>> }
  flags: { environment?: string | undefined }
  names: ReadonlyMap<string, string>
}

/** Collects what the coordinator has to know of the file to decide on `copies: auto`. */
export function autoCopiesOf({ file, flags, names }: AutoCopiesContext, keys: ResolvedKeys): AutoCopies | undefined {
  if (keys.copies !== 'auto') return undefined

  const services = Object.entries(file.services).map(
    ([key, { copies = 1, count = 1, every, memory = 0, cpus = 0 }]) => ({
      service: names.get(key) as string,
      count: every || count === 'every' ? ('every' as const) : count * (copies === 1 ? 1 : DATABASE_COPIES),
      memoryMb: memory,
      cpus,
    }),
  )
  return { services, obstacle: fileObstacleToCopies(keys, flags.environment) }
}
