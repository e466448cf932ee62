import assert from 'node:assert/strict'
import { before, test, type TestContext } from 'node:test'
import { type FakeUser, fakeUser } from './fake-context.ts'
import { problem, type StubNode, stubNode, type TestAuthority, testAuthority, writeOperatorFile } from './stub-node.ts'

let authority: TestAuthority
before(async () => {
  authority = await testAuthority()
})

const event = (id: number, title: string, more: object = {}) => ({
  id: String(id),
  time: '2026-01-02T03:04:05.067Z',
  kind: 'deploy',
  severity: 'info',
  title,
  ...more,
})

async function nodeWith(t: TestContext, events: object[]): Promise<[FakeUser, StubNode]> {
  const user = fakeUser(t)
  const node = await stubNode(t, authority)
  node.answers['POST /auth/token'] = {
    body: { access_token: 't', token_type: 'bearer', expires_in: 43_200, role: 'admin' },
  }
  node.answers['GET /api/events'] = { body: { events, cursor: null, latest: '7' } }
  writeOperatorFile(user, node.url, authority)
  return [user, node]
}

test('prints events oldest first and strips control characters', async (t) => {
  const [user, node] = await nodeWith(t, [
    event(2, 'hello was given up on w1', { kind: 'health', severity: 'error', detail: 'it ended\u001b[2J\nwith 1' }),
    event(1, 'ada deployed hello 1.1.0'),
  ])
  const { code, output, stderr } = await user.run(
    'events',
    '--service',
    'hello',
    '--kind',
    'deploy',
    '--kind',
    'HEALTH',
  )
  assert.equal(code, 0, stderr)
  assert.equal(
    output,
    `2026-01-02 03:04:05 · deploy      ada deployed hello 1.1.0
2026-01-02 03:04:05 ✗ health      hello was given up on w1
                                  it ended\uFFFD[2J with 1
`,
  )
  assert.ok(node.requests.some(({ path }) => path === '/api/events?limit=50&service=hello&kind=deploy%2Chealth'))
})

test('follows events and resumes after a lost connection', async (t) => {
  const [user, node] = await nodeWith(t, [event(7, 'b'), event(6, 'a')])
  const streams = [`event: events\nid: 9\ndata: ${JSON.stringify([event(8, 'c'), event(9, 'd')])}\n\n`]
  node.answers['GET /api/events/follow'] = () => {
    const body = streams.shift()
    if (body === undefined) user.stop.abort()
    return { body: body ?? ':\n\n', headers: { 'content-type': 'text/event-stream' } }
  }
  const { code, output } = await user.run('events', '-f', '--output', 'json', '--node', 'w1')
  assert.equal(code, 0)
  const titles = output
    .trimEnd()
    .split('\n')
    .map((text) => (JSON.parse(text) as { title: string }).title)
  assert.deepEqual(titles, ['a', 'b', 'c', 'd'])
  const asked = node.requests.filter(({ path }) => path.startsWith('/api/events/follow'))
  assert.ok(asked.every(({ path }) => path === '/api/events/follow?after=7&node_id=w1'))
  assert.deepEqual(
    asked.map(({ headers }) => headers['last-event-id']),
    [undefined, '9'],
  )
})

test('rejects invalid flags before sending a request', async (t) => {
  const [user] = await nodeWith(t, [])
  assert.equal((await user.run('events', '--kind', 'weather')).code, 2)
  assert.equal((await user.run('events', '-f', '--until', '1h')).code, 2)
  assert.match((await user.run('events', '--since', 'soon')).stderr, /expected a duration/)
  assert.match((await user.run('events')).stderr, /No matching events/)
})

const ANSWER = {
  kind: 'node',
  name: 'w1',
  state: 'down',
  summary: 'No member of the cluster has reached w1 for 5 minutes.',
  cause: { what: 'disk', text: 'Its last word: the disk failed.', since: '2026-01-02T03:04:05.000Z' },
  parts: { reason: 'Its last word: the disk failed.', evidence: [], next_step: 'Make room.' },
  problems: [],
  before: [event(1, 'w1 joined as worker', { kind: 'member' })],
  logs: [
    {
      timestamp: '2026-01-02T03:04:05.067Z',
      node_id: 'w1',
      level: 'CRITICAL',
      logger_name: 'Vault',
      message: 'The disk failed',
    },
  ],
  remedy: 'Make room.',
}

test('why tries a service, then a node, and prints all sections in order', async (t) => {
  const [user, node] = await nodeWith(t, [])
  node.answers['GET /api/why/service/w1'] = problem('P2P_SERVICE_NOT_FOUND', 404)
  node.answers['GET /api/why/node/w1'] = { body: ANSWER }
  const { code, output, stderr } = await user.run('why', 'w1')
  assert.equal(code, 0, stderr)
  assert.match(
    output,
    /^No member.*\n\nCause \(now\)\n {2}Its last word.*\n\nWhat to do\n {2}Make room\.\n\nPreceding events\n {2}2026.*w1 joined as worker\n\nRecent warnings and errors\n {2}2026.*CRITICAL w1 Vault: The disk failed\n$/,
  )
})

test('why explains every problem in its parts, but not their consequences', async (t) => {
  const [user, node] = await nodeWith(t, [])
  const parts = { symptom: 'It is slow.', reason: 'A lock.', evidence: ['One.', 'Two.'], next_step: 'End it' }
  const common = { since: ANSWER.cause?.since, detail: 'It has none.', remedy: 'Run: p2p backups run w1. Then wait.' }
  const problems = [
    { ...common, id: 'slow/w1', title: 'Slow', parts },
    { ...common, id: 'backup/w1', title: 'No backup' },
    { ...common, id: 'logs/w1', title: 'Errors', caused_by: 'slow/w1' },
  ]
  node.answers['GET /api/why/service/w1'] = { body: { ...ANSWER, parts, problem_id: 'slow/w1', problems } }

  const { output } = await user.run('why', 'w1')
  assert.deepEqual(output.split('\n\n').slice(1, -2), [
    'Problem (now)\n  It is slow.',
    'Cause\n  A lock.',
    'Evidence\n  One.\n  Two.',
    'What to do\n  End it',
    'Another problem: No backup (now)\n  Problem     It has none.\n  What to do  Run: p2p backups run w1\n  More        Then wait.',
  ])
})

test('why prints a repeated log line once', async (t) => {
  const [user, node] = await nodeWith(t, [])
  node.answers['GET /api/why/service/w1'] = { body: { ...ANSWER, logs: [...ANSWER.logs, ...ANSWER.logs] } }
  const { output } = await user.run('why', 'w1')
  assert.deepEqual(output.match(/The disk failed.*/g), ['The disk failed (2 times)'])
})

test("why explains a project's shared cause once, before its healthy services", async (t) => {
  const [user, node] = await nodeWith(t, [])
  const project = { name: 'shop', services: ['shop-report', 'shop-db', 'shop-web'], hosts: [] }
  node.answers['GET /api/projects/shop'] = { body: project }
  node.answers['GET /api/status'] = { body: {} }
  const healthy = { ...ANSWER, state: 'well', summary: 'The job has run.', cause: undefined, parts: undefined }
  const answers = [
    healthy,
    { ...ANSWER, summary: 'The database is down.', logs: [] },
    { ...ANSWER, summary: 'The site is down.' },
  ]
  node.answers['GET /api/projects/shop/why'] = { body: { answers } }

  const { output, stderr } = await user.run('why', 'shop')
  assert.match(
    output,
    /^The site is down\.\nThe database is down\.\n.*The disk failed\n\nThe job has run\.\n$/s,
    stderr,
  )
  assert.equal(output.match(/Make room/g)?.length, 1)

  // A leader of 3.20 explains one service at a time.
  node.answers['GET /api/projects/shop/why'] = problem('P2P_HTTP_NOT_FOUND', 404)
  for (const [index, name] of project.services.entries())
    node.answers[`GET /api/why/service/${name}`] = { body: answers[index] }
  assert.equal((await user.run('why', 'shop')).output, output)
})

test('why rejects an unknown name', async (t) => {
  const [user, node] = await nodeWith(t, [])
  node.answers['GET /api/why/service/w7'] = problem('P2P_SERVICE_NOT_FOUND', 404)
  node.answers['GET /api/why/node/w7'] = problem('P2P_NETWORK_NODE_UNKNOWN', 404)
  assert.notEqual((await user.run('why', 'w7')).code, 0)
  assert.equal(node.requests.filter(({ path }) => path.startsWith('/api/why/')).length, 3)
  assert.notEqual((await user.run('why', 'w7', '--kind', 'service')).code, 0)
  assert.equal(node.requests.filter(({ path }) => path.startsWith('/api/why/')).length, 4)
})
