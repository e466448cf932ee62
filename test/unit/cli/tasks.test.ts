import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { fakeUser, NOW_MS } from './fake-context.ts'
import { stubNode, testAuthority, writeOperatorFile } from './stub-node.ts'

const TASK = {
  task: 'w1:17',
  state: 'aside',
  method: 'invoices/send',
  attempts: 15,
  added_at_ms: NOW_MS - 7_200_000,
  next_at_ms: NOW_MS,
  reason: 'the mail server is away',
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
  node.answers['POST /rpc'] = (request) => {
    const { method } = request.body as { method: string }
    const tasks = request.path.endsWith('w2') ? [] : [TASK]
    const result =
      method === 'system/list_tasks' ? { waiting: 0, aside: tasks.length, tasks } : { changed: tasks.length }
    return { body: { jsonrpc: '2.0', id: 1, result } }
  }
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

test('p2p tasks lists stored tasks and retries one or all', async (t) => {
  const { user, node } = await cluster(t)
  const listed = await user.run('tasks')
  assert.equal(listed.code, 0, listed.stderr)
  assert.match(listed.output, /w1:17 +invoices\/send +dead-lettered +2 h ago +15 +- +the mail server is away/)
  assert.deepEqual(JSON.parse((await user.run('tasks', '--output', 'json')).output), [TASK])
  assert.match((await user.run('tasks', 'retry', 'w1:17')).stderr, /1 task retried/)
  const last = node.requests.at(-1)
  assert.equal(last?.path, '/rpc?node=w1')
  assert.match(JSON.stringify(last?.body), /"params":\{"number":17\}/)
  assert.match((await user.run('tasks', 'drop', '--all')).stderr, /1 task dropped/)
  for (const wrong of [['retry'], ['retry', '17'], ['drop', 'w1:17', '--all']]) {
    assert.equal((await user.run('tasks', ...wrong)).code, 2, wrong.join(' '))
  }
})

test('reports a dead or unresponsive node as unknown, never as empty', async (t) => {
  const { user, respond } = await cluster(t)
  const counts = JSON.parse((await user.run('tasks', '--count', '-o', 'json')).output) as unknown
  assert.deepEqual(counts, [
    { node_id: 'w1', waiting: 0, aside: 1, reason: '' },
    { node_id: 'w2', waiting: 0, aside: 0, reason: '' },
    { node_id: 'w3', waiting: null, aside: null, reason: 'node is dead' },
  ])
  respond(() => 'P2P_TRANSPORT_UNREACHABLE')
  const { stderr } = await user.run('tasks')
  assert.match(
    stderr,
    /^No tasks found, but the list is incomplete\nTasks on w1: unknown .*\n.*\nTasks on w3: unknown \(node is dead\)/,
  )
  assert.match((await user.run('tasks', '--count')).output, /^w1 +unknown +unknown /m)
  assert.match((await user.run('tasks', 'retry', '--all')).stderr, /Tasks on w3: unknown, not included/)
})

test('passes filters and cursors to the node, and explains how to continue a truncated list', async (t) => {
  const { user, respond } = await cluster(t)
  const asked: unknown[] = []
  respond((params) => {
    asked.push(params)
    const tasks = Array.from({ length: Number(params['limit'] ?? 0) }, () => TASK)
    return { waiting: 0, aside: 5_000, next_cursor: `aside:${asked.length}`, tasks, changed: 0 }
  })
  const filters = ['--node', 'w1', '--service', 'invoices', '--state']
  const { output, stderr } = await user.run('tasks', ...filters, 'dead-lettered', '--limit', '1200', '-o', 'json')
  assert.equal((JSON.parse(output) as unknown[]).length, 1_200)
  assert.equal(
    stderr,
    'Showing 1200 of 5000 dead-lettered tasks on w1. To see the next page, add: --node w1 --cursor aside:2\n',
  )
  await user.run('tasks', 'drop', '--all', ...filters, 'waiting')
  for (const wrong of [
    ['--cursor', 'aside:2'],
    ['--node', 'w9'],
    ['--method', 'send'],
    ['--count', '--limit', '5'],
    ['drop', 'w1:17', '--node', 'w2'],
    ['--node', 'w1', 'drop', '--all'],
  ]) {
    assert.equal((await user.run('tasks', ...wrong)).code, 2, wrong.join(' '))
  }
  assert.deepEqual(asked, [
    { state: 'aside', method: 'invoices', limit: 1_000 },
    { state: 'aside', method: 'invoices', limit: 200, cursor: 'aside:1' },
    { state: 'waiting', method: 'invoices' },
  ])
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
