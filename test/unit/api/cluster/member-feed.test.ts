import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import { test } from 'node:test'
import { CHANGES_MAX, MemberFeed, type MemberChange } from '../../../../src/api/cluster/member-feed.ts'
import type { Finding } from '../../../../src/telemetry/contract/problem.ts'
import { addJitter, waitForChange } from '../../../../src/api/server/long-poll.ts'
import { createWatcherSlots } from '../../../../src/api/server/watcher-slots.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { observedMembers } from '../support/observed-members.ts'
import { StubDeployments } from '../support/stub-deployments.ts'

function startFeed() {
  const clock = new ManualClock()
  const members = observedMembers()
  const feed = new MemberFeed({ membership: members, clock })
  feed.start()
  return { clock, members, feed, first: feed.index }
}

test('indexes start at the startup time and increase by one per change', () => {
  const { clock, members, feed, first } = startFeed()
  assert.equal(first, clock.wallMs())
  members.set('worker-1', 'alive')
  members.set('worker-1', 'suspect')
  assert.equal(feed.index, first + 2)
  assert.deepEqual(
    [feed.after(first), feed.after(first + 1)].map((change) => [
      change?.index,
      change?.previous,
      change?.member.status,
    ]),
    [
      [first + 1, undefined, 'alive'],
      [first + 2, 'alive', 'suspect'],
    ],
  )
  assert.equal(feed.after(first + 2), undefined)
})

test('does not reach back to an index that it never issued', () => {
  const { members, feed, first } = startFeed()
  members.set('worker-1', 'alive')
  for (const foreign of [0, first - 1, first + 2, Number.MAX_SAFE_INTEGER]) {
    assert.equal(feed.reachesBackTo(foreign), false, String(foreign))
    assert.equal(feed.after(foreign), undefined)
  }
  assert.equal(feed.reachesBackTo(first), true)
  assert.equal(feed.reachesBackTo(first + 1), true)
})

test('emits a change when a drain starts, progresses or finishes, but not for other deployment changes', () => {
  const clock = new ManualClock()
  const members = observedMembers()
  const deployments = new StubDeployments()
  const feed = new MemberFeed({ membership: members, clock, deployments })
  feed.start()
  members.set('worker-1', 'alive')
  const before = feed.index
  for (const drain of ['draining', 'draining', 'drained', undefined] as const) {
    if (drain) deployments.drained.set('worker-1', drain)
    else deployments.drained.clear()
    deployments.change()
  }
  // A node that is not a member produces no change.
  deployments.drained.set('gone', 'drained')
  deployments.change()
  assert.equal(feed.index, before + 3)
  assert.deepEqual(
    [0, 1, 2].map((at) => {
      const { member, previous, remarks } = feed.after(before + at) as MemberChange
      return [member.record.nodeId, previous, member.status, remarks?.drain]
    }),
    [
      ['worker-1', 'alive', 'alive', 'draining'],
      ['worker-1', 'alive', 'alive', 'drained'],
      ['worker-1', 'alive', 'alive', undefined],
    ],
  )
  feed.stop()
  assert.equal(deployments.listeners.size, 0)
})

test('emits a change when a node problem starts or resolves, except for unreachability', () => {
  const members = observedMembers()
  const items: Finding[] = []
  const dashboard = { findings: () => items }
  let tell = (): void => {}
  const alerts = { onChange: (listener: () => void) => ((tell = listener), () => {}) }
  const feed = new MemberFeed({ membership: members, clock: new ManualClock(), dashboard, alerts })
  feed.start()
  members.set('worker-1', 'alive')
  const before = feed.index
  const about = { severity: 'error', detail: '', cause: 'clock', node_id: 'worker-1' } as const
  items.push({ ...about, id: 'clock/worker-1', title: 'The clock of worker-1 is 40 days ahead' })
  items.push({ ...about, id: 'node/worker-1', title: 'Node worker-1 may be lost' })
  tell()
  tell()
  assert.equal(feed.index, before + 1)
  assert.deepEqual(feed.after(before)?.remarks, { attention: ['The clock of worker-1 is 40 days ahead'] })
  items.length = 0
  tell()
  assert.equal(feed.after(before + 1)?.remarks, undefined)
})

test('retains a bounded number of changes', () => {
  const { members, feed, first } = startFeed()
  for (let i = 0; i < CHANGES_MAX + 5; i++) members.set('worker-1', i % 2 === 0 ? 'alive' : 'suspect')
  assert.equal(feed.reachesBackTo(first + 4), false)
  assert.equal(feed.after(first + 5)?.index, first + 6)
  assert.equal(feed.after(feed.index - 1)?.index, feed.index)
})

test('a stopped feed receives no changes and leaves no listeners', () => {
  const { members, feed, first } = startFeed()
  feed.stop()
  feed.stop()
  members.set('worker-1', 'alive')
  assert.deepEqual([feed.index, members.listenerCount, feed.stopped.aborted], [first, 0, true])
})

/** Starts waiting for the next change. `has()` returns whether the wait has finished. */
function wait(started: ReturnType<typeof startFeed>, waitMs = 30_000) {
  const response = new EventEmitter()
  let isOver = false
  const { feed, clock } = started
  const over = waitForChange({ feed, clock }, { index: feed.index, waitMs, response: response as never }).then(() => {
    isOver = true
  })
  return { response, over, has: () => isOver }
}

test('a wait finishes on a change, timeout, disconnect or shutdown, and leaks nothing', async () => {
  const endings: ((started: ReturnType<typeof startFeed>, response: EventEmitter) => void)[] = [
    ({ members }) => members.set('worker-1', 'alive'),
    ({ clock }) => clock.advance(30_000),
    (_started, response) => response.emit('close'),
    ({ feed }) => feed.stop(),
  ]
  for (const end of endings) {
    const started = startFeed()
    const { response, over, has } = wait(started)
    started.clock.advance(29_999)
    await Promise.resolve()
    assert.equal(has(), false)
    end(started, response)
    await over
    assert.deepEqual([started.clock.waiting.length, response.listenerCount('close')], [0, 0])
  }
})

test('does not wait for a stale index or on a stopped node', async () => {
  const { members, feed, clock, first } = startFeed()
  members.set('worker-1', 'alive')
  const response = new EventEmitter() as never
  for (const index of [first, 0, feed.index + 1]) await waitForChange({ feed, clock }, { index, waitMs: 1, response })
  feed.stop()
  await waitForChange({ feed, clock }, { index: feed.index, waitMs: 1, response })
  assert.equal(clock.waiting.length, 0)
})

test('jitter shortens a wait by up to a sixteenth and never lengthens it', () => {
  const at = (fraction: number): number => addJitter(16_000, { float: () => fraction, bytes: () => new Uint8Array() })
  assert.deepEqual([at(0), at(0.5), at(1)], [16_000, 15_500, 15_000])
})

test('limits watchers per caller and overall, and releases their slots', () => {
  const slots = createWatcherSlots({ perCaller: 2, overall: 3 })
  const anna = { kind: 'person', name: 'anna', role: 'viewer' } as const
  const bert = { kind: 'person', name: 'bert', role: 'viewer' } as const
  const first = slots.take(anna)
  slots.take(anna)
  assert.throws(() => slots.take(anna), {
    code: 'P2P_HTTP_TOO_MANY_WATCHERS',
    details: { retry_after_s: 5, limit: 2 },
    message: /person:anna already has the maximum of 2 open long polls/,
  })
  const third = slots.take(bert)
  assert.throws(() => slots.take(bert), { code: 'P2P_RPC_OVERLOADED', message: /Try another node/ })
  third[Symbol.dispose]()
  first[Symbol.dispose]()
  slots.take(bert)
  slots.take(anna)
  assert.throws(() => slots.take({ kind: 'node', nodeId: 'worker-1', role: 'worker' }), { code: 'P2P_RPC_OVERLOADED' })
})
