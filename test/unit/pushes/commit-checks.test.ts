import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MINUTE_MS } from '../../../src/base/time.ts'
import { afterChecks, type Check, judgeChecks, settled } from '../../../src/pushes/plan/commit-checks.ts'
import { type Push, queued } from '../../../src/pushes/plan/pushes.ts'

/** Parses `NAME=STATE@BRANCH`, separated by spaces. */
function checksOf(text: string): Check[] {
  const words = text.split(' ').filter(Boolean)
  return words.map((word) => word.split(/[=@]/)).map(([name, state, branch]) => ({ name, state, branch }) as Check)
}

for (const [patterns, checks, state, reason] of [
  ['*', '', 'pending', 'The commit has no checks yet'],
  ['*', 'p2p/shop=passed p2p/shop-staging=passed', 'pending', 'The commit has no checks yet'],
  ['*', 'test=passed p2p/shop=pending p2p/blog=failed', 'passed', 'Passed: test'],
  ['*', 'test=passed docs=ignored', 'passed', 'Passed: docs, test'],
  ['*', 'test=ignored', 'pending', 'Skipped or allowed to fail: test'],
  ['*', 'test=passed lint=pending', 'pending', 'Not finished: lint'],
  ['*', 'test=failed lint=pending', 'failed', 'Failed: test'],
  ['*', 'a=failed b=failed c=failed d=failed e=failed f=failed g=failed', 'failed', 'Failed: a, b, c, d, e and 2 more'],
  ['*', 'test=passed@develop', 'passed', 'Passed: test'],
  ['*', 'test=passed@develop test=pending@main', 'pending', 'Not finished: test'],
  ['*', 'stage=failed@develop test=passed@main', 'passed', 'Passed: test'],
  ['*', 'test=passed@main audit=failed', 'failed', 'Failed: audit'],
  ['*', 'test=failed@develop p2p/shop=passed@main', 'failed', 'Failed: test'],
  ['test', 'test=passed smoke=pending lint=failed', 'passed', 'Passed: test'],
  ['test', 'build=failed test=ignored', 'pending', 'Skipped or allowed to fail: test'],
  ['test lint', 'test=passed', 'pending', 'No check matches "lint" yet. The commit has: test'],
  ['test*', 'test-22=passed test-24=failed', 'failed', 'Failed: test-24'],
  ['* e2e', 'lint=passed', 'pending', 'No check matches "e2e" yet. The commit has: lint'],
] as const) {
  test(`waiting for ${patterns} with [${checks}] is ${state}`, () => {
    assert.deepEqual(judgeChecks(patterns.split(' '), 'main', checksOf(checks)), { state, reason })
  })
}

test('a pass must last, unless every check is named exactly', () => {
  const passed = { state: 'passed', reason: '' } as const
  const states = [settled(passed, ['*'], 0), settled(passed, ['*'], MINUTE_MS), settled(passed, ['test'], 0)]
  assert.deepEqual(
    states.map(({ state }) => state),
    ['settling', 'passed', 'passed'],
  )
})

for (const [before, minutes, verdict, after, state] of [
  ['pending', 59, 'unknown', 'pending', 'waiting'],
  ['pending', 60, 'unknown', 'timeout', 'failed'],
  ['pending', 60, 'pending', 'timeout', 'failed'],
  ['pending', 60, 'settling', 'pending', 'waiting'],
  ['pending', 1, 'failed', 'failed', 'failed'],
  ['failed', 90, 'unknown', 'failed', 'failed'],
  ['failed', 90, 'pending', 'pending', 'waiting'],
  ['failed', 90, 'passed', 'passed', 'waiting'],
  ['timeout', 1, 'pending', 'timeout', 'failed'],
  ['timeout', 1, 'failed', 'failed', 'failed'],
  ['timeout', 1, 'passed', 'passed', 'waiting'],
] as const) {
  test(`after ${minutes} minutes, ${before} and ${verdict} give ${after}`, () => {
    const waiting = queued({ branch: 'main', commit: 'abc', project: 'shop', atMs: 0 }, undefined)
    const push: Push = { ...waiting, checks: before, state: before === 'pending' ? 'waiting' : 'failed' }

    const next = afterChecks(push, { state: verdict, reason: '' }, minutes * MINUTE_MS)
    assert.deepEqual([next.checks, next.state, next.atMs], [after, state, before === after ? 0 : minutes * MINUTE_MS])
  })
}
