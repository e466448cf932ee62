import assert from 'node:assert/strict'
import { test } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import type { Member, MemberEvent } from '../../../../src/base/cluster/member.ts'
import { loadKnownCoordinators } from '../../../../src/node/membership/known-coordinators.ts'
import { MemoryStore } from '../../../support/memory-store.ts'

const { signal } = new AbortController()

/** Fake gossip whose members' addresses and states the test can change. */
function gossipOf(members: { nodeId: string; role: string; status: string; addresses: string[]; term?: number }[]) {
  const listeners = new Set<(event: MemberEvent) => void>()
  const seen = (): Member[] => members.map(({ status, ...record }) => ({ record, status }) as unknown as Member)
  return {
    self: () => seen()[0] as Member,
    members: seen,
    targetOf: (nodeId: string) => members.find((member) => member.nodeId === nodeId),
    onChange(listener: (event: MemberEvent) => void) {
      listeners.add(listener)
      return () => listeners.delete(listener)
    },
    tell: () => seen().forEach((member) => listeners.forEach((listener) => listener({ member, previous: 'alive' }))),
  }
}

test('saves the addresses of live coordinators and loads them after a restart', async () => {
  const store = new MemoryStore()
  const coordinator = { nodeId: 'c', role: 'coordinator', status: 'alive', addresses: ['10.0.0.1:8001'] }
  const worker = { nodeId: 'w', role: 'worker', status: 'alive', addresses: ['10.0.0.9:8002'] }
  const gossip = gossipOf([worker, coordinator])
  const known = await loadKnownCoordinators(store, silentLogger)
  assert.deepEqual(known.addresses(), [])
  const following = known.follow(gossip)
  await following.start(signal)
  assert.deepEqual(known.addresses(), ['10.0.0.1:8001'])
  coordinator.addresses = ['10.0.0.88:8001', '[fd00::88]:8001']
  gossip.tell()
  coordinator.status = 'dead'
  gossip.tell()
  await following.stop()
  const again = await loadKnownCoordinators(store, silentLogger)
  assert.deepEqual(again.addresses(), ['10.0.0.88:8001', '[fd00::88]:8001'])
})

test('saves the leader first, keeps a standby that is down, and forgets a demoted coordinator', async () => {
  const standby = { nodeId: 'a', role: 'coordinator', status: 'dead', addresses: ['10.0.0.1:8001'], term: 0 }
  const leader = { nodeId: 'b', role: 'coordinator', status: 'alive', addresses: ['10.0.0.2:8001'], term: 3 }
  const gossip = gossipOf([{ nodeId: 'w', role: 'worker', status: 'alive', addresses: [] }, standby, leader])
  const known = await loadKnownCoordinators(new MemoryStore(), silentLogger)
  const following = known.follow(gossip)
  await following.start(signal)
  assert.deepEqual(known.addresses(), ['10.0.0.2:8001', '10.0.0.1:8001'])
  standby.role = 'worker'
  gossip.tell()
  assert.deepEqual(known.addresses(), ['10.0.0.2:8001'])
  await following.stop()
})
