import assert from 'node:assert/strict'
import { PassThrough } from 'node:stream'
import { test } from 'node:test'
import { SecretMask } from '../../../../../src/base/secrets/secret-mask.ts'
import type { Clock } from '../../../../../src/base/time.ts'
import { type OutputLine, readLines } from '../../../../../src/runtime/processes/output/output-lines.ts'
import { ManualClock } from '../../../../support/manual-clock.ts'
import { turn } from '../../../service/support/node.ts'

async function linesOf(...chunks: (string | Buffer)[]): Promise<OutputLine[]> {
  const lines: OutputLine[] = []
  const stream = new PassThrough()
  readLines(stream, { clock: new ManualClock(), level: 'INFO', onLine: (line) => lines.push(line) })
  for (const chunk of chunks) stream.write(chunk)
  await turn()
  stream.destroy()
  await turn()
  return lines
}

const messages = async (...chunks: (string | Buffer)[]): Promise<string[]> =>
  (await linesOf(...chunks)).map(({ message }) => message)

test('splits lines across chunks, and accepts a final line without a newline', async () => {
  assert.deepEqual(await messages('one\ntw', 'o\r\n\n', 'three'), ['one', 'two', 'three'])
  const head = Buffer.from('ä').subarray(0, 1)
  const tail = Buffer.from('ä\n').subarray(1)
  assert.deepEqual(await messages(head, tail), ['ä'])
})

test('replaces invalid UTF-8 bytes without losing any line', async () => {
  const bytes = Buffer.concat([
    Buffer.from('a'),
    Buffer.from([0xff, 0xc0, 0x80, 0xed, 0xa0, 0x80]),
    Buffer.from('b\nnext\n'),
  ])
  const [first, second] = await messages(bytes)
  assert.match(first ?? '', /^a\ufffd+b$/)
  assert.equal(second, 'next')
})

test('decodes UTF-16 after a byte order mark, at any chunk boundary', async () => {
  const little = Buffer.from('\uFEFFGrüße 😀\nzwei\n', 'utf16le')
  assert.deepEqual(await messages(little.subarray(0, 15), little.subarray(15)), ['Grüße 😀', 'zwei'])
  assert.deepEqual(await messages(Buffer.from(little).swap16()), ['Grüße 😀', 'zwei'])
})

test('masks a secret that a program prints in Latin-1, or in UTF-16 without a byte order mark', async () => {
  for (const encoding of ['latin1', 'utf16le'] as const) {
    const lines: string[] = []
    const stream = new PassThrough()
    const mask = new SecretMask(['grün-und-geheim'])
    readLines(stream, { clock: new ManualClock(), level: 'INFO', mask, onLine: ({ message }) => lines.push(message) })

    stream.write(Buffer.from('key grün-und-geheim\r\nnext\r\n', encoding))
    await turn()

    assert.deepEqual(lines, [mask.text('key grün-und-geheim'), 'next'])
    assert.doesNotMatch(lines.join(), /geheim/)
  }
})

test('logs an unterminated line once after a second, and holds the rest until the newline', async () => {
  const lines: string[] = []
  const clock = new ManualClock()
  const stream = new PassThrough()
  readLines(stream, { clock, level: 'INFO', onLine: ({ message }) => lines.push(message) })
  const write = async (text: string): Promise<void> => {
    stream.write(text)
    await turn()
  }
  await write('Ready.')
  clock.advance(999)
  assert.deepEqual(lines, [])
  clock.advance(1)
  for (const dot of '...') {
    await write(dot)
    clock.advance(5_000)
  }
  assert.deepEqual(lines, ['Ready.'])
  await write('\n\r10 %')
  clock.advance(5_000)
  await write('\r100 %\n')
  const half = 'x'.repeat(2_048)
  await write(half + half)
  clock.advance(5_000)
  assert.deepEqual(lines, ['Ready.', '...', '100 %'])
})

test("keeps lines and traces intact when the node's timers fire late", async () => {
  const lines: string[] = []
  const punctual = new ManualClock()
  let lateMs = 0
  const clock: Clock = {
    nowMs: () => punctual.nowMs() + lateMs,
    wallMs: () => punctual.wallMs(),
    after: (delayMs, fn) => punctual.after(delayMs, fn),
    every: (periodMs, fn) => punctual.every(periodMs, fn),
  }
  const stream = new PassThrough()
  readLines(stream, { clock, level: 'INFO', onLine: ({ message }) => lines.push(message) })
  stream.write('half of ')
  await turn()
  lateMs = 3_000
  punctual.advance(1_000)
  stream.write('a line\nReady.')
  await turn()
  assert.deepEqual(lines, ['half of a line'])
  punctual.advance(1_000)
  assert.deepEqual(lines, ['half of a line', 'Ready.'])
  stream.write('\nTypeError: no seats left\n')
  await turn()
  lateMs = 6_000
  punctual.advance(100)
  stream.write('    at sell (/srv/shop/main.js:7:9)\n')
  await turn()
  punctual.advance(100)
  assert.deepEqual(lines.slice(2), ['TypeError: no seats left'])
})

test('truncates an endless line and keeps the next one intact', async () => {
  const [long, next] = await messages(...Array.from({ length: 64 }, () => 'x'.repeat(16_384)), '\nnext\n')
  assert.deepEqual([long?.length, next], [16_384, 'next'])
})

test('keeps the level and fields of a JSON log line', async () => {
  const lines = await linesOf(
    '{"level":50,"time":1,"msg":"pino","pid":7}\n',
    '{"level":"Warn","message":"winston","user":"ada"}\n',
    '{"msg":"no level"}\n{"level":"odd","msg":"odd level"}\n',
  )
  assert.deepEqual(lines, [
    { level: 'ERROR', message: 'pino', fields: { pid: 7 } },
    { level: 'WARNING', message: 'winston', fields: { user: 'ada' } },
    { level: 'INFO', message: 'no level', fields: {} },
    { level: 'INFO', message: 'odd level', fields: {} },
  ])
})

test('treats invalid JSON, or JSON without a message, as plain text', async () => {
  for (const text of ['{not json}', '[1,2]', '{"msg":3}']) {
    assert.deepEqual(await linesOf(`${text}\n`), [{ level: 'INFO', message: text, fields: {} }])
  }
})

test('keeps the level of a line whose message is missing or too long', async () => {
  for (const text of ['{"level":50}', '{"level":"error","msg":{"a":1}}']) {
    assert.deepEqual(await linesOf(`${text}\n`), [{ level: 'ERROR', message: text, fields: {} }])
  }
  const [parsed, cut] = await linesOf(
    `{"level":50,"msg":"${'x'.repeat(40_000)}","user":"ada"}\n`,
    `{"time":1,"level":"fatal","stack":"${'y'.repeat(400_000)}","msg":"late"}\n`,
  )
  assert.deepEqual([parsed?.level, parsed?.message.length, parsed?.fields], ['ERROR', 16_384, { user: 'ada' }])
  assert.deepEqual([cut?.level, cut?.message.length], ['CRITICAL', 16_384])
})

test('uses the default level for a non-string level or an Object.prototype key', async () => {
  for (const level of ['"constructor"', '"__proto__"', '"toString"', '{"toString":1}', '[[]]', 'null', '1e999']) {
    const [line, next] = await linesOf(`{"level":${level},"msg":"a"}\nnext\n`)
    assert.deepEqual([line?.level, line?.message, next?.message], ['INFO', 'a', 'next'], level)
  }
})

test('throttles a program that writes continuously', async () => {
  const clock = new ManualClock()
  const stream = new PassThrough({ highWaterMark: 8 * 1024 * 1024 })
  let lines = 0
  readLines(stream, { clock, level: 'INFO', onLine: () => lines++ })
  for (let i = 0; i < 3; i++) stream.write(`${'y'.repeat(1_000)}\n`.repeat(1_000))
  await turn()
  const first = lines
  assert.ok(first > 0 && first < 3_000)
  for (let window = 0; window < 3; window++) {
    clock.advance(100)
    await turn()
  }
  assert.equal(lines, 3_000)
  stream.destroy()
})

test('lets the event loop run between chunks whose lines take long to log, until the program has exited', async () => {
  let isRunning = true
  const clock = new ManualClock()
  const stream = new PassThrough()
  let lines = 0
  const onLine = () => clock.advance(++lines % 2 === 0 ? 101 : 0)
  readLines(stream, { clock, level: 'INFO', onLine, isRunning: () => isRunning })
  await turn()
  for (let i = 0; i < 3; i++) stream.write('a\nb\n')
  await turn()
  assert.equal(lines, 2)
  isRunning = false
  clock.advance(100)
  await turn()
  assert.equal(lines, 6)
  stream.destroy()
})

test('recognises the field names of other JSON loggers', async () => {
  const lines = await linesOf(
    `{"severity":"ERROR","message":"cloud","user":"ada"}\n`,
    `{"levelname":"WARNING","message":"python","asctime":"now"}\n`,
    `{"@timestamp":"now","log.level":"error","message":"ecs"}\n{"log":{"level":"warn"},"message":"nested"}\n`,
    `{"Level":"Fatal","Message":"serilog"}\n{"event":"structlog","level":"debug","user":"bob"}\n`,
    `{"t":{},"s":"W","c":"NETWORK","msg":"mongodb"}\n`,
  )
  assert.deepEqual(
    lines.map(({ level, message }) => [level, message]),
    [
      ['ERROR', 'cloud'],
      ['WARNING', 'python'],
      ['ERROR', 'ecs'],
      ['WARNING', 'nested'],
      ['CRITICAL', 'serilog'],
      ['DEBUG', 'structlog'],
      ['WARNING', 'mongodb'],
    ],
  )
  assert.deepEqual(lines[0]?.fields, { user: 'ada' })
})

test('strips colours and keeps only the final state of a progress bar', async () => {
  assert.deepEqual(await messages('\u001b[1;31mcheckout\u001b[0m failed\n', '1 %\r40 %\r', '100 %\r\ndone\n'), [
    'checkout failed',
    '100 %',
    'done',
  ])
  assert.deepEqual(await messages(...Array.from({ length: 9 }, (_, i) => `${'='.repeat(10_000)} ${i}\r`), 'end\n'), [
    'end',
  ])
})
