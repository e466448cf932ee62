import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import {
  type InstanceAction,
  type InstanceEvent,
  InstanceMachine,
} from '../../../../src/runtime/supervision/instance-machine.ts'
import { SimulatedRandom } from '../../../../src/testing/simulated-random.ts'
import { seeds } from '../../../support/seed.ts'

const RULE = {
  policy: 'always',
  backoffMsMin: 100,
  backoffMsMax: 1_000,
  endsMax: 3,
  windowMs: 60_000,
  healthyMs: 5_000,
} as const
const TIMES = { startTimeoutMs: 30_000, drainTimeoutMs: 4_000, visitorsTimeoutMs: 30_000, endTimeoutMs: 3_000 }
const crash: InstanceEvent = { type: 'ended', cause: 'fault', reason: 'it crashed', jitter: 0 }

function machine(): InstanceMachine {
  return new InstanceMachine(RULE, TIMES)
}

/** Returns a machine that has been running since `readyMs`. */
function running(readyMs = 0): InstanceMachine {
  const started = machine()
  started.step(0, { type: 'start' })
  started.step(readyMs, { type: 'ready' })
  return started
}

describe('an instance', () => {
  test('starts, becomes ready, and needs no timer while running', () => {
    const instance = machine()
    assert.deepEqual(instance.step(0, { type: 'start' }), ['spawn'])
    assert.deepEqual([instance.state, instance.wakeAtMs], ['starting', 30_000])
    assert.deepEqual(instance.step(90, { type: 'ready' }), [])
    assert.deepEqual([instance.state, instance.wakeAtMs, instance.restarts], ['running', undefined, 0])
  })

  test('is expected back soon after a crash, but not after the fourth in a row', () => {
    const instance = new InstanceMachine({ ...RULE, endsMax: 100 }, TIMES)
    instance.step(0, { type: 'start' })
    const seen = Array.from({ length: 4 }, () => {
      instance.step(0, { type: 'ready' })
      const whileItRuns = instance.isSoonBack
      instance.step(0, crash)
      const afterCrash = instance.isSoonBack
      instance.step(instance.wakeAtMs as number, { type: 'tick' })
      return [whileItRuns, afterCrash, instance.isSoonBack]
    })
    assert.deepEqual(
      seen,
      [1, 2, 3, 4].map((end) => [false, end < 4, end < 4]),
    )
  })

  test('restarts after a crash and reports the reason', () => {
    const instance = running()
    instance.step(1_000, crash)
    assert.deepEqual([instance.state, instance.reason, instance.wakeAtMs], ['backoff', 'it crashed', 1_100])
    assert.deepEqual(instance.step(1_099, { type: 'tick' }), [])
    assert.deepEqual(instance.step(1_100, { type: 'tick' }), ['spawn'])
    assert.deepEqual([instance.state, instance.restarts], ['starting', 1])
    instance.step(1_200, { type: 'ready' })
    assert.deepEqual([instance.state, instance.reason], ['running', undefined])
  })

  test('is killed if it is not ready in time, which counts as a crash', () => {
    const instance = machine()
    instance.step(0, { type: 'start' })
    assert.deepEqual(instance.step(30_000, { type: 'tick' }), ['kill'])
    instance.step(30_010, { type: 'ended', cause: 'killed', reason: 'SIGKILL', jitter: 0 })
    assert.deepEqual(
      [instance.state, instance.reason],
      ['backoff', 'not ready within 30000 ms; if it needs longer to start, raise "startTimeoutMs"'],
    )
  })

  test('fails after too many crashes, and a manual start resets the count', () => {
    const instance = machine()
    let nowMs = 0
    instance.step(nowMs, { type: 'start' })
    for (let end = 0; end < RULE.endsMax; end++) {
      instance.step(nowMs, crash)
      nowMs = instance.wakeAtMs ?? nowMs
      instance.step(nowMs, { type: 'tick' })
    }
    assert.equal(instance.state, 'failed')
    assert.match(instance.reason ?? '', /it crashed\. Exited 3 times within 60 s/)
    assert.equal(instance.wakeAtMs, undefined)
    assert.deepEqual(instance.step(nowMs, { type: 'start' }), ['spawn'])
    instance.step(nowMs, crash)
    assert.equal(instance.state, 'backoff')
  })

  test('is killed immediately if unresponsive, but stopped gracefully if unhealthy', () => {
    const deaf = running()
    assert.deepEqual(deaf.step(50, { type: 'unusable', reason: 'no heartbeat', isUnresponsive: true }), ['kill'])
    const ill = running()
    assert.deepEqual(ill.step(50, { type: 'unusable', reason: '/health: 500', isUnresponsive: false }), ['end'])
    assert.deepEqual(ill.step(3_050, { type: 'tick' }), ['kill'])
    ill.step(3_060, { type: 'ended', cause: 'killed', reason: 'SIGKILL', jitter: 0 })
    assert.deepEqual([ill.state, ill.reason], ['backoff', '/health: 500'])
  })

  test('stops in three steps: drain, request exit, kill', () => {
    const instance = running()
    assert.deepEqual(instance.step(100, { type: 'stop' }), ['drain'])
    assert.deepEqual([instance.state, instance.wakeAtMs], ['stopping', 4_100])
    assert.deepEqual(instance.step(4_100, { type: 'tick' }), ['end'])
    assert.deepEqual(instance.step(7_100, { type: 'tick' }), ['kill'])
    assert.deepEqual(instance.step(7_200, { type: 'tick' }), [])
    instance.step(7_200, { type: 'ended', cause: 'killed', reason: 'SIGKILL', jitter: 0 })
    assert.deepEqual([instance.state, instance.wakeAtMs, instance.restarts], ['stopped', undefined, 0])
  })

  test('gets more time to drain HTTP requests than calls', () => {
    const instance = running()
    assert.deepEqual(instance.step(100, { type: 'stop', hasVisitors: true }), ['drain'])
    assert.deepEqual(instance.step(30_099, { type: 'tick' }), [])
    assert.deepEqual(instance.step(30_100, { type: 'tick' }), ['end'])
  })

  test('is asked to exit as soon as its last call finishes', () => {
    const instance = running()
    instance.step(100, { type: 'stop' })
    assert.deepEqual(instance.step(150, { type: 'drained' }), ['end'])
    assert.deepEqual(instance.step(151, { type: 'drained' }), [])
    assert.equal(instance.wakeAtMs, 3_150)
  })

  test('stays stopped if it is stopped while being restarted for bad health', () => {
    const instance = running()
    instance.step(50, { type: 'unusable', reason: 'no heartbeat', isUnresponsive: true })
    assert.deepEqual(instance.step(51, { type: 'stop' }), [])
    instance.step(60, { type: 'ended', cause: 'killed', reason: 'SIGKILL', jitter: 0 })
    assert.equal(instance.state, 'stopped')
  })

  test('stops immediately in backoff or failed, and after exiting when starting', () => {
    const waiting = running()
    waiting.step(10, crash)
    assert.deepEqual(waiting.step(11, { type: 'stop' }), [])
    assert.deepEqual([waiting.state, waiting.wakeAtMs], ['stopped', undefined])
    const starting = machine()
    starting.step(0, { type: 'start' })
    assert.deepEqual(starting.step(1, { type: 'stop' }), ['end'])
    starting.step(2, crash)
    assert.equal(starting.state, 'stopped')
  })

  test('ignores late events', () => {
    const instance = machine()
    for (const type of ['ready', 'drained', 'tick', 'stop'] as const)
      assert.deepEqual(instance.step(0, { type }), [], type)
    assert.deepEqual(instance.step(0, crash), [])
    assert.deepEqual(instance.step(0, { type: 'unusable', reason: 'x', isUnresponsive: true }), [])
    assert.equal(instance.state, 'stopped')
    const alive = running()
    assert.deepEqual(alive.step(5, { type: 'start' }), [])
    assert.deepEqual(alive.step(5, { type: 'ready' }), [])
    assert.equal(alive.state, 'running')
  })
})

test('has at most one run, which can always finish, for any sequence of events', () => {
  for (const seed of seeds(300)) {
    const random = new SimulatedRandom(seed)
    const instance = machine()
    let nowMs = 0
    let runs = 0
    const act = (actions: InstanceAction[]): void => {
      for (const action of actions) {
        if (action === 'spawn') runs++
        else assert.equal(runs, 1, `seed ${seed}: ${action} without a run`)
      }
      assert.ok(runs <= 1, `seed ${seed}: two runs at ${nowMs}`)
    }
    for (let step = 0; step < 200; step++) {
      nowMs += random.float() * 2_000
      const events: InstanceEvent[] = [
        { type: 'start' },
        { type: 'stop' },
        { type: 'drained' },
        { type: 'tick' },
        { type: 'tick' },
        { type: 'unusable', reason: 'ill', isUnresponsive: random.float() < 0.5 },
        ...(runs === 1 ? ([{ type: 'ready' }, { ...crash, jitter: random.float() }] as InstanceEvent[]) : []),
      ]
      const event = events[Math.floor(random.float() * events.length)] as InstanceEvent
      if (event.type === 'ended') runs = 0
      act(instance.step(nowMs, event))
      const isAlive = runs === 1
      const expectsRun = ['starting', 'running', 'stopping'].includes(instance.state)
      assert.equal(isAlive, expectsRun, `seed ${seed}, step ${step}: ${event.type} led to ${instance.state}`)
    }
  }
})
