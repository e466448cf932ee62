import assert from 'node:assert/strict'
import { test } from 'node:test'
import { getJson, jsonValue, put } from '../../../../src/base/store/control-store.ts'
import { endUnfinishedUpgrade } from '../../../../src/node/migrations/cluster/0004-unfinished-upgrade.ts'
import { SimulatedClock } from '../../../../src/testing/index.ts'
import { openVault, world } from '../../storage/support.ts'

for (const [fromVersion, version, before, after] of [
  ['3.11.0', '3.12.0', 'running', 'failed'],
  ['3.20.0', '3.11.0', 'running', 'failed'],
  ['3.11.0', '3.12.0', 'succeeded', 'succeeded'],
  ['3.20.0', '4.0.0', 'running', 'running'],
]) {
  test(`a ${before} upgrade from ${fromVersion} to ${version} is ${after} afterwards`, async () => {
    const clock = new SimulatedClock()
    const { store } = await openVault({ needs: { ...world().needs, clock } })
    await put(store, 'upgrade/latest', jsonValue({ fromVersion, version, state: before }))
    await endUnfinishedUpgrade({ clock, store }).apply(new AbortController().signal)
    assert.equal((await getJson<{ state: string }>(store, 'upgrade/latest'))?.state, after)
  })
}
