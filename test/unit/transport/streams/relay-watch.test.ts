import assert from 'node:assert/strict'
import { PassThrough } from 'node:stream'
import { test } from 'node:test'
import type { PeerChannel } from '../../../../src/base/cluster/peer.ts'
import { SimulatedClock } from '../../../../src/testing/index.ts'
import { watchRelay } from '../../../../src/transport/streams/relay-watch.ts'

for (const [title, carrier, farEndBackMs, carrierBackMs, isKept] of [
  ['resets a connection whose relay alone is silent', 'relay', 0, 8_000, false],
  ['keeps a connection through a short silence of its relay', 'relay', 0, 5_000, true],
  ['keeps a connection that has no other path', 'relay', Infinity, 65_000, true],
  ["waits for TCP after an outage of this node's own link", 'relay', 30_000, 60_000, true],
  ['keeps a connection inside the channel to its far end', 'b', 0, 65_000, true],
] as const) {
  test(title, async () => {
    const clock = new SimulatedClock()
    const startMs = clock.nowMs()
    const elapsedMs = (): number => clock.nowMs() - startMs
    const via = {
      peer: { nodeId: carrier },
      closed: AbortSignal.abort(),
      get silentMs() {
        return elapsedMs() < carrierBackMs ? elapsedMs() : 0
      },
    } as PeerChannel
    const connection = new PassThrough().on('error', () => {})
    const respondsWithout = async (): Promise<boolean> => elapsedMs() >= farEndBackMs

    watchRelay({ clock, respondsWithout }, connection, via, { nodeId: 'b', addresses: [] })
    await clock.run(70_000)
    assert.equal(connection.destroyed, !isKept)
  })
}
