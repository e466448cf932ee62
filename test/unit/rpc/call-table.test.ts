import assert from 'node:assert/strict'
import { test } from 'node:test'
import { CallTable } from '../../../src/rpc/call-table.ts'
import { fc } from '../../support/fast-check.ts'

test('behaves like a map for any call IDs', () => {
  const id = fc.oneof(
    fc.nat(20),
    fc.nat(20).map((n) => n * 1_024),
    fc.nat(2 ** 31),
  )
  const step = fc.record({ id, isAdded: fc.boolean() })
  fc.assert(
    fc.property(fc.array(step, { maxLength: 200 }), (steps) => {
      const table = new CallTable<{ id: number }>()
      const map = new Map<number, { id: number }>()
      for (const { id: number, isAdded } of steps) {
        if (!isAdded) assert.equal(table.delete(number), map.delete(number))
        else if (!map.has(number)) {
          const call = { id: number }
          map.set(number, call)
          table.add(call)
        }
        assert.equal(table.get(number), map.get(number))
        assert.equal(table.size, map.size)
      }
      const numbers = (calls: Iterable<{ id: number }>): number[] =>
        [...calls].map((call) => call.id).sort((a, b) => a - b)
      assert.deepEqual(numbers(table.list()), numbers(map.values()))
      table.clear()
      assert.deepEqual([table.size, table.list()], [0, []])
    }),
  )
})
