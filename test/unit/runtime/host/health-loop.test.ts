import assert from 'node:assert/strict'
import { test } from 'node:test'
import { HealthLoop } from '../../../../src/runtime/host/health-loop.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { turn } from '../../service/support/node.ts'

const RHYTHM = { intervalMs: 1_000, timeoutMs: 300, failures: 2, successes: 1, restartAfter: 3 }

function loop(answer: () => Promise<void>, isTolerant = false) {
  const clock = new ManualClock()
  let asked = 0
  let answers = 0
  const made = new HealthLoop(clock, RHYTHM, {
    probe: (signal) => {
      asked++
      return Promise.race([
        answer(),
        new Promise<never>((_, reject) => signal.addEventListener('abort', () => reject(signal.reason))),
      ])
    },
    isTolerant,
    onAnswer: () => answers++,
  })
  return { clock, made, asked: () => asked, answers: () => answers }
}

const never = (): Promise<void> => new Promise(() => {})

test('checks immediately, then one interval after each result', async () => {
  const { clock, made, asked } = loop(async () => {})
  made.start()
  await turn()
  assert.equal(asked(), 1)
  for (let i = 2; i < 6; i++) {
    clock.advance(1_000)
    await turn()
    assert.equal(asked(), i)
  }
  assert.equal(made.reason, undefined)
  made.stop()
  assert.equal(clock.waiting.length, 0)
})

test('marks an unresponsive instance as failing, and eventually for restart', async () => {
  const { clock, made, answers } = loop(never)
  made.start()
  for (const [failures, reason, isFatal] of [
    [1, undefined, false],
    [2, 'no response within 300 ms', false],
    [3, 'no response within 300 ms', true],
  ] as const) {
    clock.advance(300)
    await turn()
    assert.deepEqual([answers(), made.reason, made.needsRestart], [failures, reason, isFatal])
    clock.advance(1_000)
    await turn()
  }
  made.stop()
  await turn()
  assert.deepEqual([answers(), clock.waiting.length], [3, 0])
})

test('checks a starting program frequently and ignores failures until it first passes', async () => {
  let isUp = false
  const { clock, made, asked } = loop(async () => {
    if (!isUp) throw new Error('refused')
  }, true)
  made.start()
  for (let i = 0; i < 20; i++) {
    await turn()
    clock.advance(50)
  }
  await turn()
  assert.equal(asked(), 21)
  assert.deepEqual([made.reason, made.needsRestart, made.hasSucceeded], [undefined, false, false])
  isUp = true
  clock.advance(50)
  await turn()
  assert.equal(made.hasSucceeded, true)
  isUp = false
  clock.advance(1_000)
  await turn()
  clock.advance(1_000)
  await turn()
  assert.equal(made.reason, 'refused')
  made.stop()
})

test('checks a starting program quickly at first, and then less often', async () => {
  const clock = new ManualClock()
  const times: number[] = []
  const startedMs = clock.nowMs()
  const probe = async (): Promise<void> => {
    times.push(clock.nowMs() - startedMs)
    throw new Error('not yet')
  }
  new HealthLoop(clock, { ...RHYTHM, firstIntervalMs: 300 }, { probe, isTolerant: true, onAnswer() {} }).start()
  for (let ms = 0; ms < 1_000; ms += 50) {
    await turn()
    clock.advance(50)
  }
  assert.deepEqual(times, [0, 50, 150, 350, 650, 950])
})
