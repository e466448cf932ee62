import assert from 'node:assert/strict'
import { test } from 'node:test'
import { TaskRequests, type TaskRequestsNeeds } from '../../../../src/access/projects/task-requests.ts'
import { Rights, type RightsNeeds } from '../../../../src/access/rights/rights.ts'
import { SecretMask } from '../../../../src/base/secrets/secret-mask.ts'
import type { TaskAdmin, TaskRecord } from '../../../../src/tasks/contract/task-admin.ts'
import { stubTaskAdmin, TASK_RECORD } from '../../api/support/stub-tasks.ts'

const OWNERS = new Map([
  ['shop-web', 'shop'],
  ['shop-db', 'shop'],
  ['mail-web', 'mail'],
  ['mail-db', 'mail'],
])
const SECRETS: Record<string, string> = { 'shop-db': 'walnut-and-fig', 'mail-web': 'quince-or-pear' }

/** The project shop has queued it for a method of mail. */
const RECORD: TaskRecord = {
  ...TASK_RECORD,
  summary: { ...TASK_RECORD.summary, method: 'mail-web/send', database: 'shop-db' },
  params: JSON.stringify({ password: 'x', own: 'walnut-and-fig', guess: 'quince-or-pear' }),
  result: '7',
  timeline: [{ kind: 'step', name: 'render', outcome: 'succeeded', started_at_ms: 1, value: '"Dear Ada"' }],
}

function requestsOf(role: 'viewer' | 'operator', project: string, tasks: TaskAdmin = stubTaskAdmin(RECORD)) {
  const needs = {
    tasks,
    projects: { owners: () => OWNERS, get: (name: string) => (name === 'none' ? undefined : {}) },
    secrets: { maskOf: (services: string[]) => new SecretMask(services.flatMap((each) => SECRETS[each] ?? [])) },
  } as unknown as TaskRequestsNeeds & RightsNeeds
  return new TaskRequests(needs, new Rights(needs, { kind: 'person', name: 'bo', role, projects: [project] }))
}

test("an operator of the method's project sees everything but secrets, and a viewer no values", async () => {
  const shown = await requestsOf('operator', 'mail').show('a1')
  assert.deepEqual(shown.params, { password: '[redacted]', own: 'walnut-and-fig', guess: '[redacted]' })
  assert.deepEqual([shown.result, shown.timeline[0]?.value, shown.actions], [7, 'Dear Ada', ['retry', 'drop']])
  assert.doesNotMatch(JSON.stringify(shown), /shop/)

  const viewed = await requestsOf('viewer', 'mail').show('a1')
  assert.deepEqual([viewed.params, viewed.result, viewed.timeline[0]?.value], [undefined, undefined, undefined])
  assert.deepEqual([viewed.reason, viewed.actions], ['The card was declined', []])
})

test('the project that queued a task sees no error or step of another, and cannot change it or probe its secrets', async () => {
  const requests = requestsOf('operator', 'shop')
  const shown = await requests.show('a1')
  assert.deepEqual(shown.params, { password: '[redacted]', own: '[redacted]', guess: 'quince-or-pear' })
  assert.deepEqual([shown.timeline, shown.actions], [[], []])
  assert.doesNotMatch(JSON.stringify([shown, await requests.list({ state: 'all' }, { limit: 1 })]), /declined/)

  const denied = { code: 'P2P_RPC_ACCESS_DENIED' }
  await assert.rejects(requests.signal('a1', 'approval', true), denied)
  await assert.rejects(requests.change('retry', 'a1'), denied)
  await assert.rejects(requests.changeAll('drop', { state: 'dead', method: 'mail-web' }), denied)
})

test("the publisher of an event learns neither another project's subscriber nor its result", async () => {
  const event = stubTaskAdmin({ ...RECORD, summary: { ...RECORD.summary, isEvent: true } })
  const shown = await requestsOf('operator', 'shop', event).show('a1')
  assert.deepEqual([shown.method, shown.result, shown.project], ['(hidden)', undefined, undefined])
})

test("a member's searches are limited to their services, and name only their own stores as unknown", async () => {
  const filters: unknown[] = []
  const unknown = ['shop-db', 'mail-db'].map((database) => ({ database, reason: 'it is stopped' }))
  const requests = requestsOf('operator', 'shop', {
    ...stubTaskAdmin(),
    find: async () => ({ unknown }),
    async changeAll(_, { filter: { services, targets } }) {
      filters.push({ services, targets })
      return { changed: 0, unknown }
    },
  })

  assert.deepEqual((await requests.changeAll('drop', { state: 'all' })).unknown, [unknown[0]])
  assert.deepEqual(filters, [{ services: ['shop-web', 'shop-db'], targets: ['shop-web', 'shop-db'] }])
  await assert.rejects(requests.show('a1'), { code: 'P2P_STORAGE_UNAVAILABLE', message: /shop-db \(it is stopped\)$/ })
  for (const project of ['mail', 'none'])
    await assert.rejects(requests.list({ state: 'all', project }, { limit: 1 }), { code: 'P2P_DEPLOY_UNKNOWN_SERVICE' })
})
