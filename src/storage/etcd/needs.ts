import type { Files } from '../../base/files.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'

export interface EtcdNeeds {
  files: Files
  clock: Clock
  random: Random
  log: Logger
}
