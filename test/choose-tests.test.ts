import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { BUDGET_SECONDS, type Candidate, chooseTests, totalSeconds } from '../scripts/choose-tests.ts'
import { FEATURES } from '../scripts/features.ts'
import { DURATIONS, slowTests } from '../scripts/slow-tests.ts'
import { DURATIONS_FILE, readHistory, type Release } from '../scripts/test-history.ts'
import { SimulatedRandom } from '../src/testing/simulated-random.ts'
import { temporaryDirectory } from './support/temporary-directory.ts'

const SLOW = slowTests()

function candidates(feature: string, count: number, defaultSeconds: number, isData = false): Candidate[] {
  return Array.from({ length: count }, (_, index) => ({
    id: `${feature} ${defaultSeconds} ${index}`,
    feature,
    isCore: false,
    isData,
    defaultSeconds,
  }))
}

function choose(tests: readonly Candidate[], ...touched: string[]) {
  const verdicts = chooseTests(tests, {}, { touched: new Set(touched), releases: [] })
  return (feature: string) => verdicts.filter(({ test, reason }) => test.feature === feature && reason === 'changed')
}

test('changed features get equal shares, and a small one leaves the rest of its share to the others', () => {
  const tests = [
    ...candidates('a', 400, 20),
    ...candidates('b', 80, 100),
    ...candidates('c', 2, 50),
    ...candidates('unchanged', 50, 200),
  ]
  const of = choose(tests, 'a', 'b', 'c')
  assert.equal(of('c').length, 2)
  assert.deepEqual(of('unchanged'), [])
  assert.ok(Math.abs(totalSeconds(of('a')) - totalSeconds(of('b'))) < 100)
  assert.ok(totalSeconds(of('a')) > BUDGET_SECONDS / 3)
})

test("a feature's data tests go before its other tests", () => {
  const tests = [...candidates('a', 400, 20), ...candidates('a', 10, 100, true), ...candidates('b', 9, 500)]
  assert.equal(choose(tests, 'a')('a').filter(({ test }) => test.isData).length, 10)
})

test('a test that is longer than the budget runs when it has waited longest', () => {
  const tests = [...candidates('a', 400, 20), ...candidates('b', 1, 2 * BUDGET_SECONDS)]
  assert.ok(chooseTests(tests, {}, { touched: new Set('a'), releases: [] }).at(-1)?.reason)
})

const random = new SimulatedRandom(1)
const CHANGES: Record<string, () => readonly string[]> = {
  'every feature': () => FEATURES,
  'the same features': () => ['backups', 'databases'],
  'random features': () => FEATURES.filter(() => random.float() < 0.3),
}

for (const [name, change] of Object.entries(CHANGES)) {
  test(`releases that change ${name} keep to the budget, always run the core and starve no test`, () => {
    const waitMax = 24
    const releases: Release[] = []
    const lastRun = new Map<string, number>()
    // New tests appear, and new estimates are recorded.
    const added = candidates('gateway', 2 * waitMax, 40)
    for (let number = 1; number <= waitMax + 6; number++) {
      const tests = [...SLOW, ...added.slice(0, number)]
      const durations = Object.fromEntries(
        Object.entries(DURATIONS).map(([id, seconds]) => [id, Math.round(seconds * (0.9 + random.float() / 5))]),
      )
      const touched = new Set(change())
      const verdicts = chooseTests(tests, durations, { touched, releases })
      assert.ok(totalSeconds(verdicts.filter(({ reason }) => reason)) <= BUDGET_SECONDS)
      for (const { test, reason, waited } of verdicts) {
        const last = lastRun.get(test.id) ?? number - 1
        assert.equal(waited, number - 1 - last, `the replay of ${test.id} differs from what ran`)
        assert.ok(waited < waitMax, `${test.id} starves`)
        assert.equal(reason === 'core', test.isCore)
        lastRun.set(test.id, reason ? number : last)
      }
      releases.push({ touched, durations, files: new Set(tests.map(({ id }) => id)) })
    }
  })
}

test('the history has a step for each release, and a further fix in a changed feature leaves it as it is', (t) => {
  const cwd = temporaryDirectory(t)
  const identity = ['-c', 'user.name=Test', '-c', 'user.email=test@example.com']
  const git = (...args: string[]) =>
    execFileSync('git', [...identity, ...args], { cwd, env: { PATH: process.env['PATH'] }, stdio: 'pipe' })
  const commit = (files: Record<string, string>): string => {
    for (const [path, content] of Object.entries(files)) {
      mkdirSync(dirname(join(cwd, path)), { recursive: true })
      writeFileSync(join(cwd, path), content)
    }
    git('add', '--all')
    git('commit', '--message', 'change')
    return git('rev-parse', 'HEAD').toString().trim()
  }
  const startVersion = (after: string): string =>
    commit({ 'scripts/previous-release.ts': `const PREVIOUS_RELEASE = { version: '1', commit: '${after}' }` })

  assert.equal(readHistory(cwd), undefined, 'a source archive has no history')
  git('init')
  startVersion(commit({ 'src/pki/a.ts': '' }))
  startVersion(commit({ 'src/gateway/a.ts': '', 'test/e2e/api/a.test.ts': '', [DURATIONS_FILE]: '{ "restore": 5 }' }))
  const base = commit({ 'dashboard/src/a.ts': '', 'docs/a.md': '', [DURATIONS_FILE]: '{ "restore": 10 }' })
  commit({ 'src/builds/a.ts': '' })
  startVersion(base)
  commit({ 'src/databases/a.ts': '', 'test/e2e/support/a.ts': '' })

  const history = readHistory(cwd)
  assert.deepEqual([history?.base, history?.touched], [base, new Set(['builds', 'databases'])])
  assert.deepEqual(
    history?.releases.map(({ touched, files, durations }) => [touched, files.has('test/e2e/api/a.test.ts'), durations]),
    [
      [new Set(['api', 'gateway']), true, { restore: 5 }],
      [new Set(['dashboard']), true, { restore: 10 }],
    ],
  )

  rmSync(join(cwd, 'src/builds/a.ts'))
  commit({ 'src/databases/b.ts': 'fix', 'test/unit/databases/b.test.ts': '' })
  assert.deepEqual(readHistory(cwd), history)
  git('clone', '--no-local', '.', 'full')
  assert.deepEqual(readHistory(join(cwd, 'full')), history)
  git('clone', '--no-local', '--depth=2', '.', 'shallow')
  assert.equal(readHistory(join(cwd, 'shallow')), undefined)
})
