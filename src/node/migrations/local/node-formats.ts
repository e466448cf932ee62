import type { Logger } from '../../../base/logging/log.ts'
import type { ControlStore } from '../../../base/store/control-store.ts'
import type { Clock } from '../../../base/time.ts'
import type { NodeConfig } from '../../../config/index.ts'
import { Migrations } from '../migrations.ts'
import { revocationPages } from './0001-revocation-pages.ts'
import { metricFiles } from './0002-metric-files.ts'

export interface NodeFormatNeeds {
  clock: Clock
  log: Logger
  /** The node's own vault. */
  store: ControlStore
  config: NodeConfig
}

/** Converts what a node stores for itself, in its vault and its state directory. A node calls this as soon as its vault is open. */
export async function migrateNodeFormats(needs: NodeFormatNeeds): Promise<void> {
  const migrations = new Migrations(needs, { prefix: 'node-migrations/' })
  await migrations.load()
  await migrations.run([revocationPages(needs.store), metricFiles(needs, needs.config.stateDirectory)])
}
