import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { inPieces } from '../../../../src/bundles/store/in-pieces.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

test('sizes pieces by the pace of their reader', async () => {
  const chunks = [1, 2, 3].map(() => randomBytes(256 * 1024))
  for (const [bytesPerMs, largest] of [
    [4, 16 * 1024],
    [1e6, 256 * 1024],
  ] as const) {
    const clock = new ManualClock()
    const pieces: Uint8Array[] = []
    for await (const piece of inPieces(Readable.from(chunks), clock)) {
      pieces.push(piece)
      clock.advance(piece.length / bytesPerMs)
    }
    assert.deepEqual(Buffer.concat(pieces), Buffer.concat(chunks))
    assert.equal(Math.max(...pieces.map(({ length }) => length)), largest)
  }
})
