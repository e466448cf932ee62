import assert from 'node:assert/strict'
import { test } from 'node:test'
import { StableAddresses } from '../../../../src/service/containers/stable-addresses.ts'
import { fc } from '../../../support/fast-check.ts'

const SUBNET = '172.18.0.0/24'

test('an instance that is stopped while the node process restarts gets its address again', () => {
  const names = fc.uniqueArray(fc.string(), { minLength: 1, maxLength: 127 })
  fc.assert(
    fc.property(names, fc.nat(), (instances, choice) => {
      const [before, after] = [new StableAddresses(SUBNET), new StableAddresses(SUBNET)]
      const addresses = new Map(instances.map((instance) => [instance, before.take(instance, instance)]))
      assert.equal(new Set(addresses.values()).size, instances.length)
      for (const address of addresses.values())
        assert.match(address ?? '', /^172\.18\.0\.(12[89]|1[3-9]\d|2[0-4]\d|25[0-4])$/)
      const stopped = instances[choice % instances.length] as string
      for (const [instance, address] of addresses) if (instance !== stopped) after.take(instance, instance, address)
      assert.equal(after.take('successor', stopped), addresses.get(stopped))
    }),
  )
})

test('the address of a container that has finished does not change that of another', () => {
  const before = new StableAddresses(SUBNET)
  before.take('first', 'shop-migrate#0')
  const address = before.take('second', 'shop-app#0')
  assert.equal(new StableAddresses(SUBNET).take('third', 'shop-app#0'), address)
})
