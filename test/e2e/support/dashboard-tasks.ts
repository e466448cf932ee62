/* The tasks of the dashboard's stub. */
import type { TaskDetails, TaskPage } from '../../../src/tasks/contract/task-schemas.ts'

const NOW_MS = Date.now()
const MINUTE_MS = 60_000
const ago = (minutes: number, plusMs = 0): number => NOW_MS - minutes * MINUTE_MS + plusMs
const during = (minutes: number, fromMs: number, toMs: number) => ({
  started_at_ms: ago(minutes, fromMs),
  ended_at_ms: ago(minutes, toMs),
})

const ERROR = {
  name: 'Error',
  message: 'The payment provider refused the refund: the card of order 48213 has expired, and no other is on file',
  stack: ['at refund (file:///tickets/web/provider.ts:41:11)', 'at async handler (file:///tickets/web/main.ts:88:14)'],
}
const COMMON = {
  method: 'tickets-web/refund',
  project: 'tickets',
  queued_by: 'tickets-web',
  attempts: 0,
  reason: '',
  node_id: 'worker-berlin-1',
  database: 'tickets-db',
  trace_id: 'a'.repeat(32),
  params: { order: 48_213, cents: 4_900, card_token: '[redacted]' },
  notes: [],
}

const TASKS: TaskDetails[] = [
  {
    ...COMMON,
    task: '5b1d0c19e2a74f08b3c663c1',
    state: 'dead',
    id: 'refund-48213',
    key: 'customer-77',
    tenant: 'harbour-tours',
    attempts: 2,
    reason: ERROR.message,
    added_at_ms: ago(95),
    next_at_ms: ago(12),
    actions: ['retry', 'drop'],
    timeline: [
      { kind: 'step', name: 'reserve', outcome: 'succeeded', ...during(95, 0, 42), value: 4_900 },
      { kind: 'wait', name: 'approval', outcome: 'succeeded', ...during(95, 45, 20 * MINUTE_MS) },
      { kind: 'signal', name: 'approval', outcome: 'succeeded', ...during(75, 0, 0), value: { by: 'finance' } },
      { kind: 'sleep', name: 'cooling-off', outcome: 'succeeded', ...during(75, 9, 60 * MINUTE_MS + 9) },
      { kind: 'attempt', name: '1', outcome: 'failed', ...during(15, 9, 830), node_id: 'worker-oslo-1', error: ERROR },
      {
        kind: 'attempt',
        name: '2',
        outcome: 'failed',
        ...during(12, 0, 1_240),
        node_id: 'worker-oslo-1',
        error: ERROR,
      },
    ],
  },
  {
    ...COMMON,
    task: '9e04a7c1d35b42f6a0817be2',
    state: 'sleeping',
    id: 'refund-48230',
    tenant: 'island-ferries',
    waits_for: ['approval'],
    progress: { stage: 'approval' },
    added_at_ms: ago(8),
    next_at_ms: ago(-4_300),
    actions: ['signal', 'cancel', 'drop'],
    timeline: [
      { kind: 'step', name: 'reserve', outcome: 'succeeded', ...during(8, 0, 37), value: 12_000 },
      { kind: 'wait', name: 'approval', outcome: 'pending', started_at_ms: ago(8, 40), until_ms: ago(-4_300) },
    ],
  },
  {
    ...COMMON,
    task: 'c7f2310ab94e4d5c8e6a09d4',
    method: 'tickets-web/send_receipt',
    state: 'succeeded',
    result: { sent: true },
    added_at_ms: ago(31),
    next_at_ms: ago(31, 210),
    actions: ['drop'],
    timeline: [{ kind: 'attempt', name: '1', outcome: 'succeeded', ...during(31, 4, 210), node_id: 'worker-oslo-1' }],
  },
]

export const DEAD_TASK = TASKS[0]?.task as string
export const SLEEPING_TASK = TASKS[1]?.task as string

/** Returns the response to `GET /api/tasks` or `GET /api/tasks/{task}`. */
export function taskResponse(pathname: string, query: URLSearchParams): TaskPage | TaskDetails | undefined {
  if (pathname !== '/api/tasks') return TASKS.find(({ task }) => pathname === `/api/tasks/${task}`)

  const matching = TASKS.filter(({ tenant }) => [null, tenant].includes(query.get('tenant')))
  const counts = { waiting: 0, running: 0, sleeping: 0, succeeded: 0, dead: 0, cancelled: 0 }
  for (const { state } of matching) counts[state]++

  const unknown = [
    { node_id: 'worker-lisbon-1', reason: 'node is dead' },
    { database: 'blog-db', reason: 'it is not running on any node' },
  ]
  return {
    tasks: matching.filter(({ state }) => ['all', state].includes(query.get('state') ?? '')),
    counts,
    nodes: [],
    unknown: query.has('project') ? [] : unknown,
  }
}
