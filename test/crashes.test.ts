import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { test } from 'node:test'
import { retryFailed, runJob } from '../scripts/test-jobs.ts'
import { EXIT_CRASHED } from '../src/platform/os/index.ts'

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
