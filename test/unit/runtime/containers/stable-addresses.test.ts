import assert from 'node:assert/strict'
import { test } from 'node:test'
import { StableAddresses } from '../../../../src/runtime/containers/stable-addresses.ts'
import { fc } from '../../../support/fast-check.ts'

const SUBNET = '172.18.0.0/24'

test('every instance gets its address again, whichever are stopped while the node process restarts, and in any order', () => {
  const instance = fc.record({ name: fc.uuid(), isStopped: fc.boolean(), turn: fc.nat() })
  const instances = fc.uniqueArray(instance, { selector: ({ name }) => name, maxLength: 126, size: 'max' })
  fc.assert(
    fc.property(instances, (all) => {
      const before = new StableAddresses(SUBNET)
      const addresses = new Map(all.map(({ name }) => [name, before.take(name, name)]))
      assert.equal(new Set(addresses.values()).size, all.length)
      for (const address of addresses.values())
        assert.match(address ?? '', /^172\.18\.0\.(12[89]|1[3-9]\d|2[0-4]\d|25[0-4])$/)

      const after = new StableAddresses(SUBNET, before.reserved)
      for (const { name, isStopped } of all) if (!isStopped) after.take(name, name, addresses.get(name))
      assert.ok(![...addresses.values()].includes(after.take('newcomer', 'newcomer')))
      for (const { name, isStopped } of all.toSorted((a, b) => a.turn - b.turn))
        if (isStopped) assert.equal(after.take(`successor of ${name}`, name), addresses.get(name))
    }),
  )
})

test('gives away the address of a stopped instance only when no other is free', () => {
  const addresses = new StableAddresses('10.0.0.0/29', { 'a#0': '10.0.0.4', 'b#0': '10.0.0.5' })
  const taken = ['c', 'd', 'e', 'f'].map((name) => addresses.take(name, `${name}#0`))
  assert.deepEqual(taken, ['10.0.0.6', '10.0.0.4', '10.0.0.5', undefined])
})
