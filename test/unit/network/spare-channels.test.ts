import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeRole } from '../../../src/base/cluster/identity.ts'
import type { PeerChannel, ReleasablePeers } from '../../../src/base/cluster/peer.ts'
import { CHANNELS_RETAINED, releaseSpareChannels } from '../../../src/network/spare-channels.ts'
import { SimulatedRandom } from '../../../src/testing/index.ts'
import { seeds } from '../../support/seed.ts'

interface Options {
  role?: NodeRole
  dialled?: boolean
  relay?: string
  /** Whether the channel has carried calls. */
  isUsed?: boolean
}

function setUp(groups: readonly (Options & { count: number })[]) {
  const used = new Set<PeerChannel>()
  const channels = groups.flatMap(({ count, role = 'worker', dialled = true, relay, isUsed }, group) =>
    Array.from({ length: count }, (_, i) => {
      const channel = { peer: { nodeId: `${group}-${i}`, role }, dialled, relay } as unknown as PeerChannel
      if (isUsed) used.add(channel)
      return channel
    }),
  )
  const released: string[] = []
  const peers: Pick<ReleasablePeers, 'list' | 'release'> = {
    list: () => channels,
    release(channel) {
      if (used.has(channel)) return false
      released.push(channel.peer.nodeId)
      return true
    },
  }
  const open = (seed = 1): string[] => {
    releaseSpareChannels(peers, new SimulatedRandom(seed), channels.at(-1) as PeerChannel)
    return released
  }
  return { open, last: channels.at(-1)?.peer.nodeId }
}

test('releases nothing at the channel limit', () => {
  const { open } = setUp([{ count: CHANNELS_RETAINED - 1 }, { count: 1, dialled: false }])
  assert.deepEqual(open(), [])
})

test('releases surplus channels at random, never the one just opened', () => {
  const first = new Set<string>()
  for (const seed of seeds(50)) {
    const { open, last } = setUp([{ count: 10, dialled: false }, { count: CHANNELS_RETAINED - 8 }])
    const released = open(seed)
    assert.equal(released.length, 2)
    assert.ok(!released.includes(last as string))
    first.add(released[0] as string)
  }
  assert.ok(first.size > CHANNELS_RETAINED / 2)
})

test('keeps channels that carry calls, go to coordinators or were opened by the peer', () => {
  const { open } = setUp([
    { count: 40, dialled: false },
    { count: 20, role: 'coordinator' },
    { count: 20, isUsed: true },
    { count: 3 },
    { count: 1 },
  ])
  assert.deepEqual(open().toSorted(), ['3-0', '3-1', '3-2'])
})

test('releases nothing without inbound channels, since the node may only be able to dial out', () => {
  const { open } = setUp([{ count: CHANNELS_RETAINED * 3 }])
  assert.deepEqual(open(), [])
})

test('releases only relayed channels on a node that nobody dials directly', () => {
  const { open } = setUp([
    { count: 2, relay: 'c' },
    { count: 5, relay: 'c', dialled: false },
    { count: CHANNELS_RETAINED },
  ])
  assert.deepEqual(open().sort(), ['0-0', '0-1'])
})
