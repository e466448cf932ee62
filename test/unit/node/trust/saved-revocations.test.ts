import assert from 'node:assert/strict'
import { test } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import type { Member, Membership } from '../../../../src/base/cluster/member.ts'
import { createRevocationSaver, loadRevocations } from '../../../../src/node/trust/saved-revocations.ts'
import { createMemberRevocations } from '../../../../src/network/index.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { MemoryStore } from '../../../support/memory-store.ts'

const clock = new ManualClock()
const { signal } = new AbortController()

/** Fakes a coordinator that publishes these revoked serials. */
function membership(revokedSerials: string[]): Membership {
  const coordinator = { record: { nodeId: 'c', role: 'coordinator', revokedSerials } } as unknown as Member
  return { self: () => coordinator, members: () => [coordinator], get: () => coordinator, onChange: () => () => {} }
}

test('loads saved revocations when a worker starts without a coordinator', async () => {
  const store = new MemoryStore()
  assert.deepEqual(await loadRevocations(store), [])
  const revocations = createMemberRevocations()
  const kept = createRevocationSaver({ store, clock, revocations, log: silentLogger })
  await kept.start(signal)
  await revocations.follow(membership(['0a', '0b'])).start(signal)
  await kept.stop()
  const again = createMemberRevocations(await loadRevocations(store))
  assert.ok(again.isRevoked('0a') && again.isRevoked('0b') && !again.isRevoked('0c'))
})

test('stores 10,000 revocations in few commits', async () => {
  const store = new MemoryStore()
  const serials = Array.from({ length: 10_000 }, (_, i) => (i * 6_553).toString(16).padStart(8, '0'))
  const revocations = createMemberRevocations(await loadRevocations(store))
  const kept = createRevocationSaver({ store, clock, revocations, log: silentLogger })
  await kept.start(signal)
  await revocations.follow(membership(serials)).start(signal)
  await kept.stop()
  assert.equal((await loadRevocations(store)).length, 10_000)
  assert.ok(store.revision < 10, `${store.revision} commits, each of which waits for the disk`)
})

test('keeps running when the disk is full', async () => {
  const store = new MemoryStore()
  store.failure = new Error('disk full')
  const revocations = createMemberRevocations()
  const kept = createRevocationSaver({ store, clock, revocations, log: silentLogger })
  await kept.start(signal)
  await revocations.follow(membership(['0a'])).start(signal)
  await kept.stop()
  assert.ok(revocations.isRevoked('0a'))
})

test('applies a revocation that it cannot store, and stores it once the disk has room', async () => {
  const store = new MemoryStore()
  store.failure = new Error('disk full')
  const revocations = createMemberRevocations()
  const failed = Promise.withResolvers<void>()
  const log = { ...silentLogger, error: () => failed.resolve() }
  const kept = createRevocationSaver({ store, clock, revocations, log })
  await kept.start(signal)
  revocations.learn(['0a'])
  await failed.promise
  assert.ok(revocations.isRevoked('0a'))
  store.failure = undefined
  clock.advance(5_000)
  await kept.stop()
  assert.deepEqual(await loadRevocations(store), ['0a'])
})
