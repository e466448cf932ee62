import assert from 'node:assert/strict'
import { test } from 'node:test'
import { comparisonLines } from '../../../src/deploy/contract/comparison-text.ts'

test('what is taken back comes first and once, and the rows follow by service', () => {
  const code = { kind: 'code', subject: 'Code', current: 'abc Fix', after: 'def Old', takes_back: 'abc goes' } as const
  const lines = comparisonLines([
    { ...code, service: 'web' },
    { ...code, service: 'job' },
    { kind: 'host', service: 'web', subject: 'Host a', current: 'web' },
    { kind: 'variable', subject: 'Variable A', after: '1' },
  ])

  assert.deepEqual(lines, [
    'Taken back: abc goes',
    '            Current  After',
    'Variable A  –        1',
    'web',
    '  Code      abc Fix  def Old',
    '  Host a    web      –',
    'job',
    '  Code      abc Fix  def Old',
  ])
  assert.deepEqual(comparisonLines([]), [])
})

test('a long value stays complete, and no value can add a line or control the terminal', () => {
  const current = 'x'.repeat(70)
  const [header = '', ...rest] = comparisonLines([{ kind: 'code', subject: 'Code', current, after: 'a\nb\x1b[2J' }])

  assert.deepEqual(rest, [`Code  ${current}`, `${' '.repeat(header.indexOf('After'))}a b\uFFFD[2J`])
})
