/* The files in error-outputs/ are what each runtime printed for an app that rejects FILE_DRIVER and MAIL_URL. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { test } from 'node:test'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { errorLines, withError } from '../../../src/base/services/error-lines.ts'
import { exitText } from '../../../src/runtime/processes/exit-text.ts'
import type { LogShare } from '../../../src/runtime/processes/output/log-budget.ts'
import { readLines } from '../../../src/runtime/processes/output/output-lines.ts'
import { ServiceLog } from '../../../src/runtime/processes/output/service-log.ts'
import { ManualClock } from '../../support/manual-clock.ts'

const OUTPUTS = join(import.meta.dirname, 'error-outputs')

/** Returns the reason that a node reports for a service that prints this and exits. */
async function exitReasonOf(output: string): Promise<string> {
  const clock = new ManualClock()
  const log = new ServiceLog(clock, silentLogger, { take: () => true } as unknown as LogShare)
  const stream = new PassThrough()
  readLines(stream, {
    clock,
    level: 'WARNING',
    onLine: ({ level, message, fields }) => log.write(level, message, fields),
  })

  await once(stream.end(output), 'close')
  return exitText({ code: 1, signal: null }, log.tail, undefined)
}

for (const file of readdirSync(OUTPUTS)) {
  test(`the quote of ${file} names the cause, for a service and for a command`, async () => {
    const output = readFileSync(join(OUTPUTS, file), 'utf8')

    for (const quote of [await exitReasonOf(output), withError('failed', output.split('\n'))]) {
      assert.match(quote, /FILE_DRIVER.*MAIL_URL/)
      assert.doesNotMatch(quote, /input_value|node:internal|further information/)
    }
  })
}

test('what a program prints after an error is not part of its message', () => {
  const [quote] = errorLines(['Error: no cart', 'listening on 3000', 'TypeError: other', '    at f (node:x:1:1)'])
  assert.equal(quote, 'Error: no cart')
})

test('a very long list is cut', async () => {
  const items = Array.from({ length: 60 }, (_, index) => ` - SETTING_${index} is required\n`)
  const reason = await exitReasonOf(`Error: Invalid settings:\n${items.join('')}    at f (/app/a.js:1:1)\n`)

  assert.match(reason, /Invalid settings: - SETTING_0 .*…$/)
  assert.ok(reason.length < 600)
})

test('a Java trace keeps its root cause, despite messages of several lines and hundreds of frames', async () => {
  const frames = '\tat org.example.DefaultFactory.create(DefaultFactory.java:1)\n'.repeat(120)
  const output = [
    '2026-01-01T10:00:00.000Z ERROR 8 --- [main] o.s.boot.SpringApplication : Application run failed\n',
    `org.example.BeanException: No bean\nSee below\n${frames}`,
    `Caused by: org.example.ValidateException: Invalid\nThe checksum differs\n${frames}\t... 2 more\n`,
    'Closing the pool\n',
  ]
  assert.match(await exitReasonOf(output.join('')), /No bean See below: Invalid The checksum differs$/)
})

test("Spring's report of a failed start is quoted by its description", async () => {
  const output =
    '10:00:00 ERROR Reporter :\n\n****\nAPPLICATION FAILED TO START\n****\n\nDescription:\n\nNo URL\n\nAction:\n\nSet it\n'
  assert.equal(await exitReasonOf(output), 'exited with code 1: No URL')
})
