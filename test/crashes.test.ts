import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { neverRun, retryFailed, runJob } from '../scripts/test-jobs.ts'
import { fileJob } from '../scripts/test-tiers.ts'
import { EXIT_CRASHED } from '../src/platform/os/index.ts'
import { temporaryDirectory } from './support/temporary-directory.ts'

const IMPORTS = `
import { reportCrash, useCrashExitCode } from './src/platform/os/report-crash.ts'
import { expectCrash, reportCrashesIn } from './test/support/crashes.ts'`

const argsOf = (script: string) => ['--input-type=module', '--eval', `${IMPORTS}\n${script}`]
const run = (script: string) => runJob({ label: 'job', args: argsOf(script) })

test('a crash fails a test whose own checks pass, and that test is not retried', async () => {
  const result = await run(`reportCrash('node', new Error('aborted'))`)
  assert.equal(result.hasPassed, false)
  assert.match(result.output, /^CRASH in node: Error: aborted\n +at /m)

  await retryFailed([result], { mayStart: () => assert.fail('it was retried') })
})

test('expecting a crash allows only that crash', async () => {
  const planned = `expectCrash(/^service a#\\d: planned/); reportCrash('service a#1', 'planned')`
  assert.equal((await run(planned)).hasPassed, true)

  const { output } = await run(`${planned}; reportCrash('node', 'planned')`)
  assert.equal(output.trim(), 'CRASH in node: planned')
})

for (const fault of [`setTimeout(() => { throw new Error('planted') })`, `Promise.reject(new Error('planted'))`]) {
  test(`the crash of ${fault} is recognised by a tool's exit code, and in a machine's journal`, async () => {
    const { status, stderr } = spawnSync(process.execPath, argsOf(`useCrashExitCode()\n${fault}`), { encoding: 'utf8' })
    assert.equal(status, EXIT_CRASHED)

    const { output } = await run(`reportCrashesIn(${JSON.stringify(stderr)})`)
    assert.match(output, /CRASH in machine: [^]*Error: planted/)
  })
}

function runTestFile(t: TestContext, source: string) {
  const file = join(temporaryDirectory(t), 'a.test.mjs')
  writeFileSync(file, `import { test } from 'node:test'\nimport { setTimeout } from 'node:timers/promises'\n${source}`)
  return runJob(fileJob(file, {}))
}

test("a rejection in the test's own process is a crash, but a failed check is not", async (t) => {
  const rejected = await runTestFile(t, `test('a', () => { Promise.reject(new Error('stray')); return setTimeout(1) })`)
  assert.equal(rejected.hasCrashed, true)

  const failed = await runTestFile(t, `test('a', async () => { throw new Error('wrong') })`)
  assert.deepEqual([failed.hasPassed, failed.hasCrashed], [false, false])
})

test('exit code 0 is not a pass if the process ran no test or ended early', async (t) => {
  for (const source of ['', `test('a', () => {}); test('b', () => setTimeout(50).then(() => process.exit(0)))`]) {
    const { hasPassed, output } = await runTestFile(t, source)
    assert.equal(hasPassed, false)
    assert.match(output, /ran no test, or exited before/)
  }
})

test('a skipped test is noticed although another with its title has passed', async (t) => {
  const result = await runTestFile(t, `test('a', () => {}); test.skip('a', () => {})`)
  assert.equal(result.hasPassed, true)
  assert.deepEqual(neverRun([result]), ['a'])
})
