import assert from 'node:assert/strict'
import { test } from 'node:test'
import { StorageError } from '../../../src/base/errors.ts'
import type { ProjectScope } from '../../../src/base/services/scope.ts'
import { ServiceScopes } from '../../../src/service/index.ts'
import { forwardRows } from '../../../src/tasks/outbox/forward-rows.ts'
import type { OutboxRow, OutboxTable } from '../../../src/tasks/outbox/outbox-table.ts'
import { TaskAdmission } from '../../../src/tasks/task-admission.ts'
import type { NewTask } from '../../../src/tasks/task.ts'
import { loggerInto, TEST_MEMBERSHIP } from '../../../src/testing/test-node.ts'

const SCOPE: ProjectScope = {
  project: 'shop',
  id: 'a1',
  isConfined: true,
  services: ['shop-db', 'shop-mail', 'shop-orders'],
  keys: { mail: 'shop-mail' },
  eventMethods: [{ pattern: 'orders.*', method: 'shop-mail/thank' }],
}

const CALL = { kind: 'task', service: 'shop-orders', method: 'shop-mail/send', delayMs: 0 }
const EVENT = { kind: 'event', service: 'shop-orders', topic: 'orders.placed' }

function rowOf(seq: number, entry: object, more?: Partial<OutboxRow>): OutboxRow {
  const common = { nonce: String(seq), addedMs: 1_000, traceId: 'a'.repeat(32) }
  const text = JSON.stringify({ ...common, ...entry })
  return { seq: String(seq), project: 'shop', database: 'earlier', entry: text, params: '{"secret":1}', ...more }
}

/** @param fails whether the queue is unable to take a task */
async function forward(rows: OutboxRow[], fails = (_task: NewTask): boolean => false) {
  const stored: NewTask[] = []
  const steps: string[] = []
  const table = {
    remove: async (seqs) => void steps.push(`remove ${seqs.join()}`),
    refuse: async (seqs, reason) => void steps.push(`refuse ${seqs.join()}: ${reason}`),
  } as OutboxTable
  const needs: Parameters<typeof forwardRows>[0] = {
    log: loggerInto('ERROR', (line) => assert.doesNotMatch(JSON.stringify(line), /secret/)),
    async store(tasks) {
      if (tasks.some(fails)) throw new StorageError('P2P_STORAGE_FULL', 'full')
      stored.push(...tasks)
    },
    deliver: ({ topic }) => void steps.push(`deliver ${topic}`),
  }

  const admission = new TaskAdmission({ membership: TEST_MEMBERSHIP, scopes: new ServiceScopes() })
  const source = { scope: SCOPE, service: 'shop-db', nodeId: 'w1', identity: 'here', admission, nowMs: 2_000 }
  await forwardRows(needs, table, rows, source).catch(() => steps.push('retry'))
  return { stored, steps }
}

test('a row cannot choose its ID, its project, its node or its publisher', async () => {
  const claims = { id: 'chosen', projectId: 'b2', targetId: 'b2', nodeId: 'c1', publisher: 'bank-api' }
  const honest = await forward([rowOf(1, CALL)])
  assert.equal(honest.stored.length, 1)
  assert.deepEqual(await forward([rowOf(1, { ...CALL, ...claims })]), honest)
})

test('a row that may not run is kept, and the others go on', async () => {
  const { steps } = await forward([
    rowOf(1, { ...CALL, method: 'bank-api/pay' }),
    rowOf(2, { ...EVENT, service: 'bank-api' }),
    rowOf(3, CALL, { params: '{"secret"' }),
    rowOf(4, EVENT, { params: '1,"secret":2' }),
    rowOf(5, CALL, { project: 'shop-staging' }),
    rowOf(6, CALL, { params: null }),
    rowOf(7, CALL),
    rowOf(8, { ...CALL, kind: 'sql', method: 'mail/send' }, { project: 'original', database: 'here' }),
  ])

  const expected = [
    'remove 7,8',
    'may not call',
    'not belong',
    'JSON object',
    'not JSON',
    'another project',
    'too large',
  ]
  assert.equal(steps.length, expected.length)
  for (const [index, text] of expected.entries()) assert.ok(steps[index]?.includes(text), steps[index])
})

test('a task that the queue cannot take holds back only its key', async () => {
  const rows = ['a', 'a', 'b'].map((key, seq) => rowOf(seq, { ...CALL, key }, { params: `{"seq":${seq}}` }))
  const { steps } = await forward(rows, ({ params }) => params === '{"seq":0}')
  assert.deepEqual(steps, ['remove 2', 'retry'])
})

test('subscribers get an event only once its tasks are stored and its row is gone', async () => {
  assert.deepEqual((await forward([rowOf(1, EVENT)], () => true)).steps, ['retry'])

  const { stored, steps } = await forward([rowOf(1, EVENT)])
  assert.deepEqual(steps, ['remove 1', 'deliver orders.placed'])
  assert.equal(stored[0]?.request.method, 'shop-mail/thank')
})
