import assert from 'node:assert/strict'
import { test } from 'node:test'
import { splitAdvice } from '../../../dashboard/src/live/split-advice.ts'
import { remedyOf } from '../../../src/telemetry/problems/causes.ts'

test('finds the commands of a remedy, with their names and flags', () => {
  assert.deepEqual(splitAdvice('See: p2p logs --host a.example/b --level ERROR. Then run: p2p backups run db'), [
    'See: ',
    { verb: 'logs', name: '', flags: { host: 'a.example/b', level: 'ERROR' } },
    '. Then open ',
    { verb: 'backups run', name: 'db', flags: {} },
    '',
  ])
})

test('a flag may have no value', () => {
  const [, command] = splitAdvice('Or: p2p repos deploy shop --skip-checks')
  assert.deepEqual(command, { verb: 'repos deploy', name: 'shop', flags: { 'skip-checks': '' } })
})

test('leaves a command alone if no page does all of it', () => {
  for (const text of ['p2p nodes remove a', 'p2p rollback web --force', 'p2p logs a.b --since 1h', 'p2p ca rotate'])
    assert.deepEqual(splitAdvice(text), [text])
})

test("the remedies for an application's usual problems need no terminal", () => {
  for (const cause of [
    'exit',
    'out-of-memory',
    'health-check',
    'dependency',
    'deploy',
    'stopped',
    'job-failed',
    'requests-failing',
    'log-errors',
    'service-backup',
    'tasks-dead-lettered',
  ] as const) {
    const parts = splitAdvice(remedyOf({ cause, service: 'web', node_id: 'worker-1', host: 'a.example' }))
    assert.doesNotMatch(parts.filter((part) => typeof part === 'string').join(), /p2p/, cause)
  }
})

test('only an undo takes the number of a revision', () => {
  assert.deepEqual(splitAdvice('p2p undo shop 7')[1], { verb: 'undo', name: 'shop', revision: 7, flags: {} })
  assert.deepEqual(splitAdvice('p2p rollback shop 7'), ['p2p rollback shop 7'])
})
