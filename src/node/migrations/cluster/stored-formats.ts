import type { Logger } from '../../../base/logging/log.ts'
import type { ControlStore } from '../../../base/store/control-store.ts'
import type { Clock } from '../../../base/time.ts'
import type { NodeConfig } from '../../../config/index.ts'
import { Migrations } from '../migrations.ts'
import { endUnfinishedUpgrade } from './0004-unfinished-upgrade.ts'
import { acmeAccountKey } from './0005-acme-account-key.ts'
import { plainUsers } from './0006-plain-users.ts'
import { oneRepositoryPrefix } from './0007-one-repository-prefix.ts'
import { previewLimits } from './0008-preview-limits.ts'
import { revisionKinds } from './0009-revision-kinds.ts'
import { formerGateways } from './0015-former-gateways.ts'
import { failedRoutes } from './0016-failed-routes.ts'
import { backupSchedules } from './0017-backup-schedules.ts'

/** Converts the cluster's entries to today's formats. A new leader calls this before any component reads the store. */
export async function migrateClusterFormats(needs: {
  clock: Clock
  log: Logger
  store: ControlStore
  config: NodeConfig
}): Promise<void> {
  const migrations = new Migrations(needs)
  await migrations.load()
  await migrations.run([
    endUnfinishedUpgrade(needs),
    plainUsers(needs),
    oneRepositoryPrefix(needs),
    previewLimits(needs),
    revisionKinds(needs),
    acmeAccountKey(needs.store, needs.config.acme?.directory),
    formerGateways(needs.store),
    failedRoutes(needs.store),
    backupSchedules(needs.store),
  ])
}
