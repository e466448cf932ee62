import type { ControlStore } from '../../base/store/control-store.ts'
import type { UpgradeStatus } from '../../deploy/contract/deployment.ts'
import type { Upgrade } from '../contract/upgrade.ts'

/** Key of the latest upgrade in the coordinator's store. */
export const UPGRADE_KEY = 'upgrade/latest'

const decoder = new TextDecoder()

/** Yields the upgrade's state on every future change. */
export async function* watchUpgrades(
  store: Pick<ControlStore, 'watch'>,
  signal: AbortSignal,
): AsyncGenerator<UpgradeStatus, void, undefined> {
  for await (const change of store.watch(UPGRADE_KEY, { signal })) {
    if (change.type === 'put') yield JSON.parse(decoder.decode(change.entry.value)) as Upgrade
  }
}
