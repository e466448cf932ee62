import assert from 'node:assert/strict'
import { test } from 'node:test'
import { BOX, layOut } from '../../../dashboard/src/components/traces/flow-layout.ts'
import { fc } from '../../support/fast-check.ts'

test('no box or label of a map covers another, even if services call each other in cycles', () => {
  const name = fc.constantFrom('a', 'b', 'c', 'd', 'e', 'f', 'g')
  const edge = fc.record({ from: name, to: name }).filter(({ from, to }) => from !== to)

  fc.assert(
    fc.property(fc.array(edge, { minLength: 1, maxLength: 20 }), (edges) => {
      const { boxes, edges: routed, width, height } = layOut(edges)
      for (const { edge: each, points } of routed) {
        assert.ok(points.length >= 3)
        assert.deepEqual([points[0], points.at(-1)], [boxes.get(each.from), boxes.get(each.to)])
      }

      const places = [...boxes.values(), ...routed.flatMap(({ points }) => points.slice(1, -1))]
      for (const [index, { x, y }] of places.entries()) {
        assert.ok(x > 0 && x < width && y > 0 && y < height)
        const isCovered = places.slice(index + 1).some((other) => other.y === y && Math.abs(other.x - x) < BOX.width)
        assert.ok(!isCovered)
      }
    }),
  )
})
