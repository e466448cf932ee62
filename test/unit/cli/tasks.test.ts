import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { fakeUser, NOW_MS } from './fake-context.ts'
import { stubNode, testAuthority, writeOperatorFile } from './stub-node.ts'

const TASK = {
  task: 'w1:17',
  state: 'dead',
  method: 'invoices/send',
  attempts: 15,
  added_at_ms: NOW_MS - 7_200_000,
  next_at_ms: NOW_MS,
  reason: 'the mail server is away',
  node_id: 'w1',
}
const NONE = { waiting: 0, running: 0, sleeping: 0, succeeded: 0, dead: 0, cancelled: 0 }
const COUNTS = { ...NONE, running: 2, succeeded: 9, dead: 1 }
const UNKNOWN = [{ node_id: 'w3', reason: 'node is dead' }]
const PAGE = {
  tasks: [TASK],
  counts: COUNTS,
  nodes: [
    { node_id: 'w1', counts: COUNTS },
    { node_id: 'w2', counts: NONE },
  ],
  unknown: UNKNOWN,
}

/** w1 holds one task, w2 none, and w3 is dead. */
async function cluster(t: TestContext) {
  const authority = await testAuthority()
  const user = fakeUser(t)
  const node = await stubNode(t, authority)
  node.answers['POST /auth/token'] = {
    body: { access_token: 't', token_type: 'bearer', expires_in: 43_200, role: 'admin' },
  }
  const nodes = ['w1', 'w2', 'w3'].map((id) => ({ node_id: id, status: id === 'w3' ? 'dead' : 'alive', services: {} }))
  node.answers['GET /cluster/nodes'] = { body: { nodes } }
  node.answers['POST /rpc'] = { body: { jsonrpc: '2.0', id: 1, result: { waiting: 0, aside: 1, tasks: [] } } }
  node.answers['GET /api/tasks'] = { body: PAGE }
  writeOperatorFile(user, node.url, authority)
  /** Overrides every node's response to calls. A string is an error code. */
  const respond = (answer: (params: Record<string, unknown>) => object | string): void => {
    node.answers['POST /rpc'] = ({ body }) => {
      const result = answer((body as { params: Record<string, unknown> }).params)
      const error = { code: -32000, message: 'it failed', data: { code: result } }
      return { body: { jsonrpc: '2.0', id: 1, ...(typeof result === 'string' ? { error } : { result }) } }
    }
  }
  return { user, node, respond }
}

test('p2p tasks lists tasks, and names what is unknown', async (t) => {
  const { user, node } = await cluster(t)
  const listed = await user.run('tasks')
  assert.equal(listed.code, 0, listed.stderr)
  assert.match(listed.output, /w1:17 +invoices\/send +dead-lettered +2 h ago +15 +- +the mail server is away/)
  assert.equal(listed.stderr, 'Tasks on w3: unknown (node is dead)\n')
  assert.deepEqual(JSON.parse((await user.run('tasks', '--output', 'json')).output), [{ ...TASK, state: 'aside' }])

  assert.deepEqual(JSON.parse((await user.run('tasks', '--count', '-o', 'json')).output), [
    { node_id: 'w1', waiting: 2, aside: 1, reason: '', states: COUNTS },
    { node_id: 'w2', waiting: 0, aside: 0, reason: '', states: NONE },
    { node_id: 'w3', waiting: null, aside: null, reason: 'node is dead', states: null },
  ])
  assert.match((await user.run('tasks', '--count')).output, /^w3 +unknown +unknown /m)

  node.answers['GET /api/tasks'] = { body: { ...PAGE, tasks: [] } }
  assert.match((await user.run('tasks')).stderr, /^No unfinished tasks found, but the list is incomplete\n/)
})

test('passes filters and cursors on, and explains how to continue a truncated list', async (t) => {
  const { user, node } = await cluster(t)
  const asked: Record<string, string>[] = []
  node.answers['GET /api/tasks'] = ({ path }) => {
    const query = Object.fromEntries(new URLSearchParams(path.split('?')[1]))
    const tasks = Array.from({ length: Number(query['limit']) }, () => TASK)
    const counts = { ...NONE, dead: 5_000 }
    return { body: { tasks, counts, nodes: [], unknown: [], next_cursor: `aside:${asked.push(query)}` } }
  }

  const filters = ['--node', 'w1', '--service', 'invoices', '--state', 'dead-lettered']
  const { output, stderr } = await user.run('tasks', ...filters, '--limit', '700', '-o', 'json')
  assert.equal((JSON.parse(output) as unknown[]).length, 700)
  assert.equal(stderr, 'Showing 700 of 5000 tasks. To see the next page, add: --cursor aside:2\n')

  await user.run('tasks', '--id', 'refund-7', '--tenant', 'acme', '--project', 'shop', '--limit', '1')
  assert.deepEqual(asked, [
    { state: 'dead', method: 'invoices', node: 'w1', limit: '500' },
    { state: 'dead', method: 'invoices', node: 'w1', limit: '200', cursor: 'aside:1' },
    { state: 'all', project: 'shop', tenant: 'acme', id: 'refund-7', limit: '1' },
  ])
})

test('p2p tasks show prints the parameters, the timeline and the whole error', async (t) => {
  const { user, node } = await cluster(t)
  const error = { name: 'TypeError', message: 'no \u001b[31mcard', stack: ['at pay (main.ts:7:3)'] }
  const times = { started_at_ms: NOW_MS - 60_000, ended_at_ms: NOW_MS - 59_750 }
  const timeline = [
    { kind: 'attempt', name: '1', outcome: 'failed', ...times, error },
    { kind: 'step', name: 'reserve', outcome: 'succeeded', ...times, value: 4_900 },
  ]
  const details = { ...TASK, params: { order: 7 }, trace_id: 'a'.repeat(32), timeline, actions: [], notes: [] }
  node.answers['GET /api/tasks/a1'] = { body: details }

  const { output } = await user.run('tasks', 'show', 'a1')
  assert.match(output, /^Parameters +\{"order":7\}$[^]*^Trace +p2p trace a{32}$/m)
  assert.match(output, /^step reserve +succeeded +1 min ago +250 ms +4900$/m)
  assert.match(output, /TypeError: no .\[31mcard\n +at pay \(main.ts:7:3\)/)
  assert.ok(!output.includes('\u001b'))
})

test('changes one task or all that match, and rejects wrong usage before any request', async (t) => {
  const { user, node } = await cluster(t)
  for (const path of ['a1/retry', 'a1/cancel', 'a1/signal'])
    node.answers[`POST /api/tasks/${path}`] = { body: { changed: 1, unknown: [] } }
  node.answers['POST /api/tasks/drop'] = { body: { changed: 0, unknown: UNKNOWN } }

  assert.equal((await user.run('tasks', 'retry', 'a1')).stderr, '1 task retried\n')
  assert.equal((await user.run('tasks', 'cancel', 'a1')).stderr, '1 task cancelled\n')
  assert.equal((await user.run('tasks', 'signal', 'a1', 'approval', '{"by":"ada"}')).code, 0)
  assert.deepEqual(node.requests.at(-1)?.body, { name: 'approval', data: { by: 'ada' } })

  const dropped = await user.run('tasks', 'drop', '--all')
  assert.equal(dropped.stderr, 'Tasks on w3: unknown, not included (node is dead)\n0 tasks dropped\n')
  assert.deepEqual(node.requests.at(-1)?.body, { state: 'dead' })
  assert.notEqual((await user.run('tasks', 'drop', '--all', '--node', 'w3')).code, 0)

  const count = node.requests.length
  for (const wrong of [
    ['retry'],
    ['retry', 'a/1'],
    ['drop', 'a1', '--all'],
    ['drop', 'a1', '--node', 'w2'],
    ['drop', '--all', '--tenant', ''],
    ['cancel', '--all'],
    ['signal', 'a1', 'approval', 'yes'],
    ['--cursor', 'next'],
    ['--method', 'send'],
    ['--count', '--limit', '5'],
    ['--node', 'w1', 'drop', '--all'],
  ]) {
    assert.equal((await user.run('tasks', ...wrong)).code, 2, wrong.join(' '))
  }
  assert.equal(node.requests.length, count)
})

test('p2p drain reports a node as drained only if it is known to hold no tasks', async (t) => {
  const { user, node, respond } = await cluster(t)
  node.answers['POST /api/nodes/w1/drain'] = { body: { operation: { id: 1, state: 'succeeded', steps: [] } } }
  for (const [answer, reason] of [
    [{ waiting: 3, aside: 0, tasks: [] }, /w1 holds 3 waiting tasks[^]*retry --all --node w1 --state waiting\n/],
    [{ waiting: 0, aside: 1, tasks: [] }, /w1 holds 1 dead-lettered task[^]*drop --all --node w1\n/],
    ['P2P_TRANSPORT_UNREACHABLE', /Could not check w1 for tasks/],
  ] as const) {
    respond(() => answer)
    const { code, stderr } = await user.run('drain', 'w1')
    assert.equal(code, 1)
    assert.match(stderr, reason)
    assert.doesNotMatch(stderr, /can be shut down/)
  }
  let waiting = 10
  respond(() => ({ waiting: waiting--, aside: 0, tasks: [] }))
  assert.match((await user.run('drain', 'w1')).stderr, /^Waiting for tasks: 10 queued\nDrained: w1 can be shut down/)
})

test("warns about a node's tasks before confirming a revoke, remove or ban", async (t) => {
  const { user } = await cluster(t)
  for (const verb of ['revoke', 'remove', 'ban']) {
    assert.match((await user.run('nodes', verb, 'w1')).stderr, /^w1 holds 1 dead-lettered task\. [^]*use --yes/)
  }
})
