import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ApiDeployPlan } from '../../../src/api/types.ts'
import { projectChangesText } from '../../../src/deploy/contract/text/plan-text.ts'

const style = (_format: unknown, text: string): string => text

const DATABASE: ApiDeployPlan = {
  service: 'db',
  from_version: '1.0.0',
  to_version: '1.0.0',
  changes: [],
  nodes: [],
  incompatible: [],
  refusals: [],
  warnings: [],
}
const WEB: ApiDeployPlan = {
  ...DATABASE,
  service: 'web',
  changes: [{ path: 'artifact', from: '9f8e7d', to: '0a1b2c' }],
  warnings: ['The fix is lost', 'It has one instance'],
}

test('a comparison replaces the fields, and no warning repeats what is taken back', () => {
  const row = {
    kind: 'code',
    service: 'web',
    subject: 'Code',
    current: 'Fix',
    after: 'Old',
    takes_back: 'The fix is lost',
  } as const

  assert.deepEqual(projectChangesText({ services: [DATABASE, WEB], comparison: [row] }, style).split('\n'), [
    'Taken back: The fix is lost',
    '        Current  After',
    'web',
    '  Code  Fix      Old',
    '',
    'db 1.0.0: nothing to change',
    'web 1.0.0',
    'warning: It has one instance',
    '',
  ])
})

test('a stored plan without a comparison shows its fields', () => {
  assert.match(
    projectChangesText({ services: [WEB] }, style),
    /~ artifact {2}9f8e7d -> 0a1b2c\nwarning: The fix is lost/,
  )
})
