import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { test } from 'node:test'
import { errorLines } from '../../../../../src/base/services/error-lines.ts'
import { type OutputLine, readLines } from '../../../../../src/runtime/processes/output/output-lines.ts'
import { ManualClock } from '../../../../support/manual-clock.ts'
import { temporaryDirectory } from '../../../../support/temporary-directory.ts'
import { turn } from '../../../service/support/node.ts'

async function recordsOf(text: string): Promise<OutputLine[]> {
  const lines: OutputLine[] = []
  const stream = new PassThrough()
  readLines(stream, { clock: new ManualClock(), level: 'WARNING', onLine: (line) => lines.push(line) })
  // Write line by line, as Java and Go do.
  for (const line of text.split(/(?<=\n)/)) stream.write(line)
  await turn()
  stream.destroy()
  await turn()
  return lines
}

const TRACES: Record<string, { text: string; message: string; level?: string; name?: string; cause?: string }> = {
  'an uncaught error of Node.js': {
    text: `node:events:486
      throw er; // Unhandled 'error' event
      ^

Error: connect ECONNREFUSED 10.0.0.5:6379
    at TCPConnectWrap.afterConnect [as oncomplete] (node:net:1637:16)
Emitted 'error' event on Socket instance at:
    at emitErrorNT (node:internal/streams/destroy:170:8) {
  errno: -111,
  code: 'ECONNREFUSED'
}

Node.js v22.1.0`,
    message: 'Error: connect ECONNREFUSED 10.0.0.5:6379',
    name: 'Error',
  },
  'a module that Node.js does not find': {
    text: `node:internal/modules/cjs/loader:1228
  throw err;
  ^

Error: Cannot find module 'express'
Require stack:
- /srv/app/server.js
    at Module._resolveFilename (node:internal/modules/cjs/loader:1225:15) {
  code: 'MODULE_NOT_FOUND',
  requireStack: [ '/srv/app/server.js' ]
}

Node.js v20.20.2`,
    message: "Error: Cannot find module 'express'",
    name: 'Error',
  },
  'a Java exception with its cause': {
    text: `Exception in thread "main" org.shop.StartException: no orders
\tat org.shop.Shop.start(Shop.java:12)
\tat org.shop.Main.main(Main.java:3)
Caused by: java.net.ConnectException: Connection refused
\tat java.base/sun.nio.ch.Net.connect0(Native Method)
\t... 2 more`,
    message: 'Exception in thread "main" org.shop.StartException: no orders',
    name: 'org.shop.StartException',
    cause: 'Connection refused',
  },
  'a Go panic': {
    text: `panic: runtime error: invalid memory address or nil pointer dereference
[signal SIGSEGV: segmentation violation code=0x1 addr=0x0 pc=0x45e1c9]

goroutine 1 [running]:
main.(*Shop).open(...)
\t/src/shop/main.go:8
main.main()
\t/src/shop/main.go:13 +0x19
exit status 2`,
    message: 'panic: runtime error: invalid memory address or nil pointer dereference',
    level: 'CRITICAL',
  },
  'a panic that net/http has recovered from': {
    text: `2027/01/02 10:00:00 http: panic serving 127.0.0.1:4000: no basket
goroutine 7 [running]:
net/http.(*conn).serve.func1()
\tnet/http/server.go:1947 +0xbe
panic({0x6614a0?, 0x71cf10?})
\truntime/panic.go:792 +0x132
main.order({0x0?, 0x0?}, 0x0?)
\tshop/main.go:9 +0x25
created by net/http.(*Server).Serve in goroutine 1
\tnet/http/server.go:3454 +0x485`,
    message: '2027/01/02 10:00:00 http: panic serving 127.0.0.1:4000: no basket',
  },
  'a panic that Gin has recovered from': {
    text: `\u001b[31m2027/01/02 10:00:00 [Recovery] 2027/01/02 - 10:00:00 panic recovered:
POST /orders HTTP/1.1\r
Host: shop.example\r
\r
no basket
shop/main.go:9 (0x7a1b24)
\torder: panic("no basket")
runtime/asm_amd64.s:1700 (0x47b8a0)
\u001b[0m`,
    message: 'panic: no basket',
  },
  'a panic that chi has recovered from': {
    text: `
 panic: no basket

 -> main.order
 ->   shop/main.go:9

    net/http.HandlerFunc.ServeHTTP
      net/http/server.go:2294`,
    message: 'panic: no basket',
    level: 'CRITICAL',
  },
  'a Python traceback with another one before it': {
    text: `Traceback (most recent call last):
  File "/srv/main.py", line 4, in <module>
    int('x')
ValueError: invalid literal for int() with base 10: 'x'

During handling of the above exception, another exception occurred:

Traceback (most recent call last):
  File "/srv/main.py", line 6, in <module>
    raise SystemError('no configuration')
SystemError: no configuration`,
    message: 'SystemError: no configuration',
    name: 'SystemError',
    cause: "invalid literal for int() with base 10: 'x'",
  },
  'a panic of Rust': {
    text: `thread 'main' panicked at src/main.rs:3:5:
index out of bounds: the len is 0 but the index is 1
note: run with \`RUST_BACKTRACE=1\` environment variable to display a backtrace`,
    message: 'index out of bounds: the len is 0 but the index is 1',
  },
}

for (const [title, { text, message, level = 'ERROR', name, cause }] of Object.entries(TRACES)) {
  test(`${title} is one record, named by its error`, async () => {
    const [before, trace, ...after] = await recordsOf(`starting\n${text}\nfarewell\n`)
    assert.equal(before?.message, 'starting')
    assert.deepEqual([trace?.level, trace?.message], [level, message])
    const error = trace?.fields['error'] as { name: string; stack: string[]; cause?: { message: string } }
    if (name !== undefined) assert.equal(error.name, name)
    assert.equal(error.cause?.message, cause)
    assert.ok(error.stack.length > 0)
    assert.deepEqual(
      after.map((line) => line.message),
      ['farewell'],
    )
  })
}

test('keeps the level and message of a logged exception', async () => {
  const [record, next] = await recordsOf(`CRITICAL:shop.db:no backup
Traceback (most recent call last):
  File "x.py", line 1, in <module>
OSError: disk full
INFO:shop:going on
`)
  assert.deepEqual([record?.level, record?.message], ['CRITICAL', 'CRITICAL:shop.db:no backup'])
  assert.equal((record?.fields['error'] as Error | undefined)?.message, 'disk full')
  assert.deepEqual([next?.level, next?.message], ['INFO', 'INFO:shop:going on'])
})

test('does not treat indented text or file locations as a trace', async () => {
  const text = ['orders:', '  1 apple', '  2 pears', '/srv/list.txt:12', 'next', '{', '  "a": 1', '}']
  assert.deepEqual(
    (await recordsOf(text.join('\n'))).map(({ message }) => message),
    text,
  )
})

test('splits an endless trace into records without losing lines', async () => {
  const frames = Array.from({ length: 250 }, (_, i) => `    at f${i} (x.js:1:1)`)
  const records = await recordsOf(`Error: deep\n${frames.join('\n')}\n`)
  const text = JSON.stringify(records)
  assert.ok(records.length > 1 && frames.every((frame) => text.includes(frame.trim())))
})

test('a crash in minified code is quoted by its message, wherever in the line it happens', async (t) => {
  const path = join(temporaryDirectory(t), 'server.mjs')
  const padding = (count: number): string => 'void "Error: not this one";'.repeat(count)

  for (const [before, after] of [
    [2, 200],
    [200, 2],
  ] as const) {
    writeFileSync(path, `${padding(before)}Promise.resolve({}).then((order) => order.user.id);${padding(after)}`)
    const { stderr } = spawnSync(process.execPath, [path], { encoding: 'utf8' })
    const message = "TypeError: Cannot read properties of undefined (reading 'id')"

    const records = await recordsOf(stderr)
    assert.equal(records[0]?.message, message)
    assert.doesNotMatch(JSON.stringify(records), /not this one/)
    assert.equal(errorLines(stderr.split('\n'))[0], message)
  }
})

test('a crash says so if the minified line has displaced its message', async () => {
  const [record] = await recordsOf(`/app/server.js:1\n${'var a=1;'.repeat(8_000)}`)
  assert.match(record?.message ?? '', /uncaught in minified code at \/app\/server\.js:1; Node\.js exited before/)
})
