import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Member, MemberEvent, Membership, NodeRecord } from '../../../src/base/cluster/member.ts'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { createMemberRevocations } from '../../../src/network/index.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { until } from '../../support/until.ts'

const never = new AbortController().signal

function member(nodeId: string, role: NodeRecord['role'], revokedSerials?: string[]): Member {
  return { record: { nodeId, role, revokedSerials } as NodeRecord, status: 'alive', incarnation: 0, sinceMs: 0 }
}

function cluster(...members: Member[]) {
  const listeners = new Set<(event: MemberEvent) => void>()
  const membership = {
    members: () => members,
    onChange(listener: (event: MemberEvent) => void) {
      listeners.add(listener)
      return () => listeners.delete(listener)
    },
  } as unknown as Membership
  return {
    membership,
    listeners,
    replace: (at: number, by: Member) => {
      members[at] = by
      for (const listener of listeners) listener({ member: by, previous: 'alive' })
    },
  }
}

test("applies a coordinator's revocations and notifies listeners once", async () => {
  const { membership, replace, listeners } = cluster(member('c1', 'coordinator', ['0a']), member('w1', 'worker'))
  const revocations = createMemberRevocations()
  let told = 0
  revocations.onChange(() => told++)
  const follower = revocations.follow(membership)
  await follower.start(never)
  assert.ok(revocations.isRevoked('0a'))
  replace(0, member('c1', 'coordinator', ['0b', '0a']))
  replace(0, member('c1', 'coordinator', ['0b', '0a']))
  assert.ok(revocations.isRevoked('0b'))
  assert.equal(told, 2)
  replace(0, member('c1', 'coordinator', []))
  assert.ok(revocations.isRevoked('0a'), 'a revocation is never undone')
  await follower.stop()
  assert.equal(listeners.size, 0)
})

/** A coordinator that lists its first two revocations in its record and serves the full list on request. */
function longList(startedAtMs: number, all: readonly string[]): Member {
  const coordinator = member('c1', 'coordinator', all.slice(-2))
  Object.assign(coordinator.record, { startedAtMs, revokedCount: all.length })
  return coordinator
}

test('fetches the rest of a long list incrementally, and in full after a coordinator restart', async () => {
  const clock = new ManualClock()
  let all = ['01', '02', '03', '04', '05']
  const { membership, replace } = cluster(longList(1, all))
  membership.get = () => membership.members()[0]
  const asked: number[] = []
  let isAway = true
  const revocations = createMemberRevocations()
  const follower = revocations.follow(membership, {
    clock,
    log: silentLogger,
    fetch: async (_coordinator, known) => {
      asked.push(known)
      if (isAway) throw new Error('away')
      return all.slice(known, known + 3)
    },
  })
  await follower.start(never)
  await until(() => clock.waiting.length === 1)
  assert.deepEqual(revocations.serials(), ['04', '05'])
  isAway = false
  clock.advance(5_000)
  await until(() => revocations.serials().length === 5)
  all = [...all, '06', '07', '08']
  replace(0, longList(1, all))
  await until(() => revocations.serials().length === 8)
  replace(0, longList(2, all.slice(1)))
  await until(() => asked.length === 7)
  assert.deepEqual(asked, [0, 0, 3, 5, 0, 3, 6])
  await follower.stop()
})

test('ignores revocations in a worker record', async () => {
  const { membership, replace } = cluster(member('w1', 'worker', ['0a']))
  const revocations = createMemberRevocations()
  await revocations.follow(membership).start(never)
  replace(0, member('w1', 'worker', ['0a', '0b']))
  assert.ok(!revocations.isRevoked('0a') && !revocations.isRevoked('0b'))
})
