import assert from 'node:assert/strict'
import { test } from 'node:test'
import { envValuesIn, parseEnvFile } from '../../../src/base/text/env-file.ts'

function parsed(content: string | Uint8Array): Record<string, string> {
  const variables = parseEnvFile(typeof content === 'string' ? Buffer.from(content) : content, 'app.env')
  return Object.fromEntries(variables.map(({ name, value }) => [name, value]))
}

test('reads comments, export, quotes, escapes and values that span lines', () => {
  const lines = [
    '# comment',
    '',
    'export PLAIN = two words  # comment',
    'EMPTY=',
    'ONLY_COMMENT= # nothing',
    'COLOUR=#fff',
    'URL=https://a.example/?b=c#d',
    'TEXT=$HOME ${USER} {port} {"a":1} it\'s',
    String.raw`DOUBLE="a\nb \"c\" # d" # comment`,
    String.raw`SINGLE='C:\new "x"'`,
    'KEY="first',
    '',
    '# last"',
    'export=1',
  ]
  assert.deepEqual(parsed(lines.join('\n')), {
    PLAIN: 'two words',
    EMPTY: '',
    ONLY_COMMENT: '',
    COLOUR: '#fff',
    URL: 'https://a.example/?b=c#d',
    TEXT: '$HOME ${USER} {port} {"a":1} it\'s',
    DOUBLE: 'a\nb "c" # d',
    SINGLE: String.raw`C:\new "x"`,
    KEY: 'first\n\n# last',
    export: '1',
  })
})

test('gives the same result for every common encoding and line ending', () => {
  for (const end of ['\n', '\r\n', '\r']) {
    const text = `A=grüße${end}B="x${end}y"${end}`
    const utf16 = Buffer.from(`\uFEFF${text}`, 'utf16le')
    for (const bytes of [Buffer.from(text), Buffer.from(`\uFEFF${text}`), utf16, Buffer.from(utf16).swap16()])
      assert.deepEqual(parsed(bytes), { A: 'grüße', B: 'x\ny' })
  }
  assert.throws(() => parsed(Buffer.from('A=grüße', 'latin1')), /app\.env: .* perhaps Windows-1252/)
  assert.throws(() => parsed(Buffer.from('A=b', 'utf16le')), /app\.env: .* perhaps UTF-16/)
})

test("reads what it can of another program's file", () => {
  const text = ['no assignment', 'db.url=a#b # note', 'B="x" y', 'MY KEY=1', "C='open", 'export D=last'].join('\n')
  assert.deepEqual(envValuesIn(text), { 'db.url': 'a#b', B: 'x', C: "'open", D: 'last' })
})

test('refuses a malformed line by file and line, without quoting its value', () => {
  const lines = ['hunter2', 'B: hunter2', 'MY KEY=hunter2', 'hunter2/x==', '=hunter2', 'B="hunter2', 'B=“hunter2”']
  for (const line of [...lines, 'B="hunter2\nC="x"', "B='hunter2'x", 'B=hunter2\0']) {
    assert.throws(
      () => parsed(`A="1\n2"\n${line}\n`),
      ({ message }: Error) => message.startsWith('app.env:3: ') && !message.includes('hunter2'),
      line,
    )
  }
})
