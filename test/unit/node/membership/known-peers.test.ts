import assert from 'node:assert/strict'
import { test } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import type { Member, MemberStatus, Membership } from '../../../../src/base/cluster/member.ts'
import type { PeerTarget } from '../../../../src/base/cluster/peer.ts'
import { createKnownPeers } from '../../../../src/node/membership/known-peers.ts'
import { MemoryStore } from '../../../support/memory-store.ts'

const { signal } = new AbortController()

class Members implements Membership {
  readonly #members = new Map<string, Member>()
  readonly #listeners = new Set<Parameters<Membership['onChange']>[0]>()

  constructor() {
    this.set('self', 'alive')
  }

  set(nodeId: string, status: MemberStatus, addresses = [`${nodeId}:1`]): void {
    const member = { record: { nodeId, addresses }, status } as unknown as Member
    this.#members.set(nodeId, member)
    for (const listener of this.#listeners) listener({ member, previous: undefined })
  }

  self = (): Member => this.#members.get('self') as Member
  members = (): Member[] => [...this.#members.values()]
  get = (nodeId: string): Member | undefined => this.#members.get(nodeId)
  onChange(listener: Parameters<Membership['onChange']>[0]): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }
}

/** Returns the peers that a node with this store dials at start. Every dial fails. */
async function dialledAtStart(store: MemoryStore): Promise<PeerTarget[]> {
  const dialled: PeerTarget[] = []
  const open = (target: PeerTarget): Promise<never> => {
    dialled.push(target)
    return Promise.reject(new Error('nobody is there'))
  }
  const kept = createKnownPeers({ store, membership: new Members(), peers: { open }, log: silentLogger })
  await kept.start(signal)
  await kept.stop()
  return dialled
}

/** Starts and stops a node with this store, applying `happen` to its member list in between. */
async function live(store: MemoryStore, happen: (members: Members) => void): Promise<void> {
  const membership = new Members()
  const peers = { open: () => Promise.reject(new Error('nobody is there')) }
  const kept = createKnownPeers({ store, membership, peers, log: silentLogger })
  await kept.start(signal)
  happen(membership)
  await kept.stop()
}

test('dials the members that were alive at shutdown at their last known addresses', async () => {
  const store = new MemoryStore()
  assert.deepEqual(await dialledAtStart(store), [])
  await live(store, (members) => {
    members.set('a', 'alive')
    members.set('b', 'alive')
    members.set('c', 'alive')
    members.set('a', 'alive', ['moved:2'])
    members.set('b', 'dead')
  })
  assert.deepEqual(await dialledAtStart(store), [
    { nodeId: 'a', addresses: ['moved:2'] },
    { nodeId: 'c', addresses: ['c:1'] },
  ])
})

test('retains the last member seen when no other member is alive', async () => {
  const store = new MemoryStore()
  await live(store, (members) => members.set('a', 'alive'))
  await live(store, (members) => members.set('a', 'dead'))
  assert.deepEqual(await dialledAtStart(store), [{ nodeId: 'a', addresses: ['a:1'] }])
})

test('saves 16 peers in a large cluster and does not write for further members', async () => {
  const store = new MemoryStore()
  await live(store, (members) => {
    for (let index = 0; index < 100; index++) members.set(`n${index}`, 'alive')
  })
  const first = await dialledAtStart(store)
  assert.equal(first.length, 16)
  const { revision } = store
  await live(store, (members) => {
    for (const { nodeId } of first) members.set(nodeId as string, 'alive')
    for (let index = 0; index < 200; index++) members.set(`n${index}`, 'alive')
  })
  assert.ok(store.revision - revision <= 2, `${store.revision - revision} writes`)
  assert.deepEqual(
    (await dialledAtStart(store)).map(({ nodeId }) => nodeId).sort(),
    first.map(({ nodeId }) => nodeId).sort(),
  )
})

test('keeps running when the disk is full', async () => {
  const store = new MemoryStore()
  store.failure = new Error('disk full')
  await live(store, (members) => members.set('a', 'alive'))
  assert.deepEqual(await dialledAtStart(store), [])
})
