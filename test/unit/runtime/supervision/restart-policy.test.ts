import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { RestartPolicy, type RestartRule } from '../../../../src/runtime/supervision/restart-policy.ts'

const RULE = {
  policy: 'always',
  backoffMsMin: 100,
  backoffMsMax: 1_500,
  endsMax: 6,
  windowMs: 60_000,
  healthyMs: 10_000,
} satisfies RestartRule
const fault = { cause: 'fault', ranMs: 0, reason: 'exited with code 1: cannot open index' } as const

describe('an instance that exits', () => {
  test('is restarted with delays that double up to the limit', () => {
    const counter = new RestartPolicy({ ...RULE, endsMax: 100 })
    const pauses = Array.from({ length: 7 }, () => counter.onExit(0, fault, 0))
    assert.deepEqual(
      pauses,
      [100, 200, 400, 800, 1_500, 1_500, 1_500].map((delayMs) => ({ kind: 'again', delayMs })),
    )
  })

  test('has its delay shortened by up to half with jitter', () => {
    assert.deepEqual(new RestartPolicy(RULE).onExit(0, fault, 0.5), { kind: 'again', delayMs: 75 })
    const { delayMs } = new RestartPolicy(RULE).onExit(0, fault, 0.999_999) as { delayMs: number }
    assert.ok(delayMs >= 50 && delayMs < 51)
  })

  test('fails with the last reason after too many crashes within the window', () => {
    const counter = new RestartPolicy(RULE)
    for (let end = 1; end < RULE.endsMax; end++) assert.equal(counter.onExit(end * 1_000, fault, 0).kind, 'again')
    const verdict = counter.onExit(6_000, fault, 0)
    assert.deepEqual(verdict, {
      kind: 'give-up',
      reason: 'Crash loop: cannot open index (exit code 1). Exited 6 times within 60 s; no further automatic restarts.',
    })
  })

  test('is restarted indefinitely without a limit, and its crash loop is reported once', () => {
    const counter = new RestartPolicy({ ...RULE, endsMax: undefined })
    const verdicts = Array.from({ length: 40 }, (_, end) => counter.onExit(end, fault, 0))
    assert.ok(verdicts.every(({ kind }) => kind === 'again'))
    const loops = verdicts.map((verdict) => (verdict.kind === 'again' ? verdict.loop?.isKnown : undefined))
    assert.deepEqual(loops, [...Array(9).fill(undefined), false, ...Array(30).fill(true)])
    assert.deepEqual(verdicts[9], {
      kind: 'again',
      delayMs: 1_500,
      loop: {
        reason: 'Crash loop: cannot open index (exit code 1). Restarted 9 times; next attempt in 2 s.',
        isKnown: false,
      },
    })
    assert.deepEqual(counter.onExit(99, { ...fault, ranMs: 10_000 }, 0), { kind: 'again', delayMs: 100 })
  })

  test('keeps restarting if its crashes are further apart than the window', () => {
    const counter = new RestartPolicy(RULE)
    for (let end = 0; end < 50; end++) assert.equal(counter.onExit(end * 12_001, fault, 0).kind, 'again')
  })

  test('has its counters reset after a healthy period or a manual start', () => {
    const counter = new RestartPolicy(RULE)
    for (let end = 0; end < 5; end++) counter.onExit(0, fault, 0)
    assert.deepEqual(counter.onExit(0, { ...fault, ranMs: 10_000 }, 0), { kind: 'again', delayMs: 100 })
    for (let end = 0; end < 4; end++) counter.onExit(0, fault, 0)
    counter.reset()
    assert.deepEqual(counter.onExit(0, fault, 0), { kind: 'again', delayMs: 100 })
  })

  test('is always restarted within a second after an external kill', () => {
    const counter = new RestartPolicy({ ...RULE, backoffMsMax: 30_000 })
    for (let end = 0; end < 500; end++) {
      const verdict = counter.onExit(end, { ...fault, cause: 'killed' }, 0)
      assert.ok(verdict.kind === 'again' && verdict.delayMs <= 1_000)
    }
    assert.equal(counter.onExit(501, fault, 0).kind, 'again')
  })

  test('fails immediately if its code cannot be loaded', () => {
    const end = { cause: 'fatal', ranMs: 0, reason: 'no class Run' } as const
    assert.deepEqual(new RestartPolicy(RULE).onExit(0, end, 0), { kind: 'give-up', reason: 'no class Run' })
  })
})

describe('the policy', () => {
  const done = { cause: 'done', ranMs: 0, reason: 'exited with code 0' } as const

  test('always: restarts after a successful exit, and gives up if that keeps happening', () => {
    const counter = new RestartPolicy(RULE)
    assert.equal(counter.onExit(0, done, 0).kind, 'again')
    for (let end = 0; end < 4; end++) counter.onExit(0, done, 0)
    assert.equal(counter.onExit(0, done, 0).kind, 'give-up')
  })

  test('always: restarts promptly and indefinitely after a successful exit that follows some work', () => {
    const counter = new RestartPolicy(RULE)
    for (let end = 0; end < 50; end++)
      assert.deepEqual(counter.onExit(end, { ...done, ranMs: 3_000 }, 0), { kind: 'renew', delayMs: 100 })
    assert.equal(counter.isFlapping, false)
  })

  test('on-failure: restarts after a crash but not after a successful exit', () => {
    const counter = new RestartPolicy({ ...RULE, policy: 'on-failure' })
    assert.deepEqual(counter.onExit(0, done, 0), { kind: 'done' })
    assert.equal(counter.onExit(0, fault, 0).kind, 'again')
  })

  test('never: does not restart', () => {
    const counter = new RestartPolicy({ ...RULE, policy: 'never' })
    assert.deepEqual(counter.onExit(0, done, 0), { kind: 'done' })
    assert.deepEqual(counter.onExit(0, fault, 0), { kind: 'give-up', reason: 'exited with code 1: cannot open index' })
    assert.equal(counter.onExit(0, { ...fault, cause: 'killed' }, 0).kind, 'give-up')
  })
})
