import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Logger } from '../../../../../src/base/logging/log.ts'
import { fairLevel, LogBudget, type LogShare } from '../../../../../src/runtime/processes/output/log-budget.ts'
import { ServiceLog } from '../../../../../src/runtime/processes/output/service-log.ts'
import { isAppLine } from '../../../../../src/telemetry/contract/log-line.ts'
import { ManualClock } from '../../../../support/manual-clock.ts'

function recorder(): { log: Logger; lines: { message: string; fields: unknown }[] } {
  const lines: { message: string; fields: unknown }[] = []
  const write = (message: string, fields?: object): void => void lines.push({ message, fields })
  const log: Logger = { debug: write, info: write, warning: write, error: write, critical: write, child: () => log }
  return { log, lines }
}

test('drops lines during a flood, reports the count once per interval, and recovers', () => {
  const clock = new ManualClock()
  const { log, lines } = recorder()
  const own = new ServiceLog(clock, log, new LogBudget(clock).of('shop'))
  for (let i = 0; i < 15_000; i++) own.write('INFO', `line ${i}`, {})
  assert.equal(lines.length, 10_000)
  clock.advance(1_000)
  for (let i = 0; i < 12_000; i++) own.write('INFO', 'again', {})
  assert.equal(lines.filter(({ message }) => message === 'again').length, 10_000)
  clock.advance(9_000)
  assert.deepEqual(lines.at(-1), {
    message: 'Service is logging too fast; lines dropped',
    fields: { lines: 7_000 },
  })
  own.write('INFO', 'calm', {})
  clock.advance(60_000)
  assert.equal(lines.at(-1)?.message, 'calm')
})

test('does not treat a delayed burst as a flood', () => {
  const clock = new ManualClock()
  const { log, lines } = recorder()
  const own = new ServiceLog(clock, log, new LogBudget(clock).of('shop'))
  let written = 0
  for (const stalledMs of [100, 2_000, 500, 3_000, 2_500]) {
    clock.advance(stalledMs)
    for (; written < 8 * clock.nowMs(); written++) own.write('INFO', 'x', {})
  }
  assert.equal(lines.length, written)
})

test('drops errors last', () => {
  const clock = new ManualClock()
  const { log, lines } = recorder()
  const own = new ServiceLog(clock, log, new LogBudget(clock).of('shop'))
  for (let second = 0; second < 5; second++) {
    for (let i = 0; i < 30_000; i++) own.write(i % 100 === 0 ? 'ERROR' : 'INFO', i % 100 === 0 ? 'bad' : 'x', {})
    clock.advance(1_000)
  }
  assert.equal(lines.filter(({ message }) => message === 'bad').length, 5 * 300)
})

test('charges long lines by their length, including fields', () => {
  const clock = new ManualClock()
  const { log, lines } = recorder()
  const own = new ServiceLog(clock, log, new LogBudget(clock).of('shop'))
  for (let i = 0; i < 200; i++) own.write('INFO', 'x', { text: 'y'.repeat(65_536) })
  assert.equal(lines.length, 63)
})

test('gives a flooding service only the budget that others leave', () => {
  const clock = new ManualClock()
  const budget = new LogBudget(clock)
  const [loud, louder, loudest, quiet] = ['a', 'b', 'c', 'd'].map((name) => budget.of(name))
  const granted = (share: LogShare | undefined, lines: number): number => {
    let count = 0
    for (let i = 0; i < lines; i++) if (share?.take(100)) count++
    return count
  }
  const second = () => {
    const counts = [granted(loud, 20_000), granted(louder, 30_000), granted(loudest, 40_000), granted(quiet, 50)]
    clock.advance(1_000)
    return counts
  }
  second()
  assert.deepEqual(second(), [6_650, 6_650, 6_650, 50])
})

test('shares one budget among the instances of a service', () => {
  const clock = new ManualClock()
  const budget = new LogBudget(clock)
  const shares = [budget.of('shop'), budget.of('shop')]
  let count = 0
  for (let i = 0; i < 20_000; i++) if (shares[i % 2]?.take(10)) count++
  assert.equal(count, 10_000)
})

test('max-min fairness', () => {
  const limits = { all: 100, each: 60 }
  assert.equal(fairLevel([], limits), 60)
  assert.equal(fairLevel([10, 20], limits), 60)
  assert.equal(fairLevel([1_000], limits), 60)
  assert.equal(fairLevel([10, 1_000, 1_000], limits), 45)
  assert.equal(fairLevel([50, 50, 50], limits), 33)
  assert.equal(
    fairLevel(
      Array.from({ length: 1_000 }, () => 5),
      limits,
    ),
    1,
  )
})

test('keeps warnings for the exit reason despite many informational lines', () => {
  const clock = new ManualClock()
  const own = new ServiceLog(clock, recorder().log, new LogBudget(clock).of('shop'))
  for (let i = 0; i < 100; i++) own.write('WARNING', `bad ${i} ${'x'.repeat(10_000)}`, {})
  for (let i = 0; i < 100; i++) own.write('INFO', `line ${i}`, {})
  const texts = own.tail.map(({ text }) => text)
  assert.equal(texts.length, 40)
  assert.ok(texts.every((text) => text.length <= 500))
  assert.match(texts.at(-1) ?? '', /^bad 99/)
  assert.ok(texts.includes('line 99'))
})

test('uses only recent lines for the exit reason', () => {
  const clock = new ManualClock()
  const own = new ServiceLog(clock, recorder().log, new LogBudget(clock).of('shop'))
  own.write('ERROR', 'a call failed', {})
  clock.advance(11_000)
  own.write('ERROR', 'no such table', {})
  assert.deepEqual(
    own.tail.map(({ text }) => text),
    ['no such table'],
  )
})

test('includes an attached error in the exit reason once', () => {
  const clock = new ManualClock()
  const own = new ServiceLog(clock, recorder().log, new LogBudget(clock).of('shop'))
  own.write('ERROR', 'not connected', { error: { name: 'Error', message: 'refused' } })
  own.write('ERROR', 'dial failed', { err: 'no such host' })
  own.write('ERROR', 'Error: refused', { error: { name: 'Error', message: 'refused' } })
  own.write('ERROR', 'the worker failed', { error: { name: 'KeyError', message: "'DATABASE_URL'", stack: [] } })
  assert.deepEqual(
    own.tail.map(({ text }) => text),
    [
      'not connected: refused',
      'dial failed: no such host',
      'Error: refused',
      "the worker failed: KeyError: 'DATABASE_URL'",
    ],
  )
  assert.deepEqual(
    own.tail.map(({ hasTrace }) => hasTrace),
    [false, false, false, true],
  )
})

test("marks the node's own warnings, and never quotes them as the program's output", () => {
  const clock = new ManualClock()
  const { log, lines } = recorder()
  const own = new ServiceLog(clock, log, new LogBudget(clock).of('shop'))
  own.note('Program was killed')
  assert.deepEqual([own.tail, own.lastText, own.recentError()], [[], undefined, undefined])

  own.write('WARNING', 'Job was killed', {})
  const areOfApp = lines.map(({ fields }) => isAppLine({ logger: 'Service.shop', fieldsJson: JSON.stringify(fields) }))
  assert.deepEqual(areOfApp, [false, true])
})
