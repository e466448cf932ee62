import type { ControlStore } from '../../../base/store/control-store.ts'
import type { Clock } from '../../../base/time.ts'
import { isBelowFloor } from '../../../base/version-floor.ts'
import { UPGRADE_KEY } from '../../../upgrades/coordinator/upgrade-record.ts'
import type { Migration } from '../migrations.ts'
import { rewriteJson } from '../rewrite-json.ts'

interface StoredUpgrade {
  state: string
  version: string
  fromVersion: string
}

/**
 * A cluster may have been stopped during an upgrade from or to a release before 3.20. That upgrade must not continue, and would block all
 * others, because leaders up to 3.11 stored no operation that could end it.
 */
export function endUnfinishedUpgrade({ clock, store }: { clock: Clock; store: ControlStore }): Migration {
  const end = (upgrade: StoredUpgrade): unknown =>
    upgrade.state === 'running' && [upgrade.fromVersion, upgrade.version].some(isBelowFloor)
      ? { ...upgrade, state: 'failed', reason: 'another release was installed meanwhile', endedAtMs: clock.wallMs() }
      : upgrade

  return {
    number: 4,
    title: 'End an unfinished upgrade from or to a release before 3.20',
    apply: () => rewriteJson(store, UPGRADE_KEY, end),
  }
}
