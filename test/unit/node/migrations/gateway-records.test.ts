import assert from 'node:assert/strict'
import { test } from 'node:test'
import { getJson, jsonValue, put } from '../../../../src/base/store/control-store.ts'
import { formerGateways } from '../../../../src/node/migrations/cluster/0015-former-gateways.ts'
import { failedRoutes } from '../../../../src/node/migrations/cluster/0016-failed-routes.ts'
import { openVault, world } from '../../storage/support.ts'

const { signal } = new AbortController()

test('a gateway that was added again is no longer a former one', async () => {
  const { store } = await openVault(world())
  for (const key of ['nodes/a', 'former/a', 'former/b', 'nodes/c']) await put(store, `gateway/${key}`, jsonValue({}))

  for (let run = 0; run < 2; run++) await formerGateways(store).apply(signal)
  assert.deepEqual(
    (await store.range('gateway/')).map(({ key }) => key),
    ['gateway/former/b', 'gateway/nodes/a', 'gateway/nodes/c'],
  )
})

test('a failed trial gets the route that its title names', async () => {
  const { store } = await openVault(world())
  const ofRoute = { host: 'shop.example', title: 'POST /checkout is failing on shop.example' }
  const unchanged = [undefined, { title: 'web is crashing' }, { ...ofRoute, route: 'POST /pay' }]
  const keyOf = (number: number): string => `deploy/revision/shop/${number}`
  for (const [number, trialFailure] of [ofRoute, ...unchanged].entries())
    await put(store, keyOf(number), jsonValue({ number, trialFailure }))

  for (let run = 0; run < 2; run++) await failedRoutes(store).apply(signal)
  for (const [number, trialFailure] of [{ ...ofRoute, route: 'POST /checkout' }, ...unchanged].entries())
    assert.deepEqual(await getJson(store, keyOf(number)), { number, ...(trialFailure && { trialFailure }) })
})
