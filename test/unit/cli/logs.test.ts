import assert from 'node:assert/strict'
import { before, test, type TestContext } from 'node:test'
import { parse } from 'yaml'
import { type FakeUser, fakeUser } from './fake-context.ts'
import { problem, type StubNode, stubNode, type TestAuthority, testAuthority, writeOperatorFile } from './stub-node.ts'

let authority: TestAuthority
before(async () => {
  authority = await testAuthority()
})

const line = (message: string, more: object = {}) => ({
  timestamp: '2026-01-02T03:04:05.067Z',
  node_id: 'coordinator-1',
  level: 'INFO',
  logger_name: 'Gossip',
  message,
  fields: {},
  ...more,
})

/** A stub node with these log lines, and its operator. */
async function nodeWith(t: TestContext, logs: object[], total = logs.length): Promise<[FakeUser, StubNode]> {
  const user = fakeUser(t)
  const node = await stubNode(t, authority)
  node.answers['POST /auth/token'] = {
    body: { access_token: 't', token_type: 'bearer', expires_in: 43_200, role: 'admin' },
  }
  node.answers['GET /api/logs'] = { body: { logs, total, limit: 100, offset: 0, nodes: ['coordinator-1'] } }
  writeOperatorFile(user, node.url, authority)
  return [user, node]
}

test('prints lines oldest first, with fields after the message and the stack below', async (t) => {
  const error = {
    name: 'TypeError',
    message: 'x is not a function',
    stack: ['at a (main.ts:1:2)', 'at b (main.ts:3:4)'],
  }
  const [user] = await nodeWith(t, [
    line('A method failed', { level: 'ERROR', logger_name: 'Service', fields: { method: 'a/b', tries: 2, error } }),
    line('Member joined', { fields: { nodeId: 'worker-1' } }),
  ])
  const { code, output, stderr } = await user.run('logs')
  assert.equal(code, 0, stderr)
  assert.equal(
    output,
    `2026-01-02T03:04:05.067Z INFO     coordinator-1 Gossip: Member joined nodeId=worker-1
2026-01-02T03:04:05.067Z ERROR    coordinator-1 Service: A method failed method=a/b tries=2 error=x is not a function
    at a (main.ts:1:2)
    at b (main.ts:3:4)
`,
  )
  assert.equal(stderr, '')
})

test('passes every flag to the node', async (t) => {
  const [user, node] = await nodeWith(t, [])
  const flags = '--node worker-1 --level error --logger gos --grep a&b --since 10m --until 1m --limit 7'.split(' ')
  const { code, stderr } = await user.run('logs', ...flags)
  assert.equal(code, 0)
  assert.equal(stderr, 'No matching log lines\n')
  const { searchParams } = new URL(node.requests.at(-1)?.path ?? '', node.url)
  assert.deepEqual(Object.fromEntries(searchParams), {
    limit: '7',
    node_id: 'worker-1',
    level: 'ERROR',
    logger_name: 'gos',
    search: 'a&b',
    since: '2026-01-02T02:54:05.000Z',
    until: '2026-01-02T03:03:05.000Z',
  })
})

test('p2p logs SERVICE filters by that service', async (t) => {
  const [user, node] = await nodeWith(t, [])
  assert.equal((await user.run('logs', 'pay', '--limit', '5')).stderr, 'No matching log lines\n')
  assert.match(node.requests.findLast(({ path }) => path.startsWith('/api/logs'))?.path ?? '', /[?&]service=pay(&|$)/)
})

test('accepts a time or a duration', async (t) => {
  const [user, node] = await nodeWith(t, [])
  await user.run('logs', '--since', '2026-01-01T12:00:00+02:00')
  assert.match(node.requests.at(-1)?.path ?? '', /since=2026-01-01T10%3A00%3A00.000Z/)
})

test('parses a time in the displayed format as UTC in any local time zone', async (t) => {
  const zone = process.env['TZ']
  process.env['TZ'] = 'America/New_York'
  t.after(() => (zone === undefined ? delete process.env['TZ'] : (process.env['TZ'] = zone)))
  const [user, node] = await nodeWith(t, [])
  const times = {
    '2026-03-04T05:06:07.089Z': '2026-03-04T05:06:07.089Z',
    '2026-03-04 05:06:07': '2026-03-04T05:06:07.000Z',
    '2026-03-04T05:06': '2026-03-04T05:06:00.000Z',
    '2026-03-04': '2026-03-04T00:00:00.000Z',
    '2026-03-04 05:06:07.912678+01': '2026-03-04T04:06:07.912Z',
    '2026-03-04 05:06:07 +0530': '2026-03-03T23:36:07.000Z',
    '2026-03-04 05:06:07 UTC': '2026-03-04T05:06:07.000Z',
    '2028-02-29t05:06:07z': '2028-02-29T05:06:07.000Z',
  }
  for (const [typed, meant] of Object.entries(times)) {
    await user.run('logs', '--since', typed)
    assert.equal(new URL(node.requests.at(-1)?.path ?? '', node.url).searchParams.get('since'), meant, typed)
  }
})

test('rejects a date that does not exist', async (t) => {
  const [user, node] = await nodeWith(t, [])
  for (const day of ['2026-02-30', '2027-02-29', '2026-04-31', '2026-00-10']) {
    const { code, stderr } = await user.run('logs', '--until', `${day}T10:00:00Z`)
    assert.equal(code, 2, day)
    assert.match(stderr, new RegExp(`--until .*the date ${day} does not exist`))
  }
  assert.deepEqual(node.requests, [])
})

test('prints lines unchanged as JSON', async (t) => {
  const lines = [line('two'), line('one', { fields: { deep: [1] } })]
  const [user] = await nodeWith(t, lines)
  assert.deepEqual(JSON.parse((await user.run('logs', '--output', 'json')).output), lines)
  assert.deepEqual(parse((await user.run('logs', '--output', 'yaml')).output), lines)
})

test('reports on stderr that more lines are available', async (t) => {
  const [user] = await nodeWith(t, [line('one')], 523)
  const { output, stderr } = await user.run('logs', '--limit', '1')
  assert.equal(output.split('\n').length, 2)
  assert.equal(stderr, 'Showing the newest 1 of 523 lines. Raise --limit to see more\n')
})

test('prevents log content from injecting terminal escapes or forging lines', async (t) => {
  const [user] = await nodeWith(t, [
    line('a\u001b[2J\nb\u202e', {
      level: 'INFO\u0007',
      logger_name: 'G\r\nx',
      timestamp: '\u001b]0;x\u0007',
      fields: { 'k\n\u009b': 'v\u001b[31m', error: { name: 'E', message: 'm\n\u001b', stack: ['at\n\u001b[0m'] } },
    }),
  ])
  const { output } = await user.run('logs')
  // oxlint-disable-next-line no-control-regex
  assert.doesNotMatch(output.replaceAll('\n', ''), /[\u0000-\u001f\u007f-\u009f\u202e]/)
  assert.equal(output.split('\n').length, 3, 'the line, its one frame, the end')
})

test('validates flags before sending a request', async (t) => {
  const [user, node] = await nodeWith(t, [])
  const wrong = [
    ['--level', 'LOUD'],
    ['--limit', '0'],
    ['--limit', '100001'],
    ['--since', 'yesterday'],
    ['--since', '5'],
    ['--since', '2026-13-01'],
    ['--since', '999999999y'],
    ['--since', '1h', '--until', '2h'],
    ['--until', 'later'],
    ['--follow', '--until', '5m'],
    ['--follow', '--output', 'yaml'],
  ]
  for (const flags of wrong) {
    const { code, stderr } = await user.run('logs', ...flags)
    assert.equal(code, 2, flags.join(' '))
    assert.ok(stderr.includes(flags.length > 2 ? (flags[0] as string) : (flags[1] as string)), stderr)
  }
  assert.deepEqual(node.requests, [])
})

test('exits with 1 for an unknown node', async (t) => {
  const [user, node] = await nodeWith(t, [])
  node.answers['GET /api/logs'] = problem('P2P_NETWORK_NODE_UNKNOWN', 404)
  const { code, stderr } = await user.run('logs', '--node', 'nobody')
  assert.equal(code, 1)
  assert.match(stderr, /P2P_NETWORK_NODE_UNKNOWN/)
})

const lines = (id: number, ...messages: string[]): string =>
  `event: lines\nid: ${id}\ndata: ${JSON.stringify(messages.map((message) => line(message)))}\n\n`

test('follows new lines and resumes after a lost connection', async (t) => {
  const [user, node] = await nodeWith(t, [line('b'), line('a')])
  node.answers['GET /api/logs'] = { body: { logs: [line('b'), line('a')], total: 2, latest_cursor: 17 } }
  const streams = [`retry: 2000\n\n:\n\n${lines(19, 'c', 'd')}`, lines(21, 'e')]
  node.answers['GET /api/logs/events'] = () => {
    const body = streams.shift()
    if (body === undefined) user.stop.abort()
    return { body: body ?? ':\n\n', headers: { 'content-type': 'text/event-stream' } }
  }
  const { code, output } = await user.run('logs', '-f', '--level', 'error', '--node', 'worker-1')
  assert.equal(code, 0)
  assert.deepEqual(
    output
      .trimEnd()
      .split('\n')
      .map((text) => text.split(': ').at(-1)),
    ['a', 'b', 'c', 'd', 'e'],
  )
  const asked = node.requests.filter(({ path }) => path.startsWith('/api/logs/events'))
  assert.ok(asked.every(({ path }) => path === '/api/logs/events?after=17&node_id=worker-1&level=ERROR'))
  assert.deepEqual(
    asked.map(({ headers }) => headers['last-event-id']),
    [undefined, '19', '21'],
  )
})

test('follows as JSON lines', async (t) => {
  const [user, node] = await nodeWith(t, [line('a')])
  let isOver = false
  node.answers['GET /api/logs/events'] = () => {
    if (isOver) user.stop.abort()
    isOver = true
    return { body: `event: later\ndata: 1\n\n${lines(2, 'b', 'c')}`, headers: { 'content-type': 'text/event-stream' } }
  }
  const { output } = await user.run('logs', '--follow', '--output', 'json')
  const messages = output
    .trimEnd()
    .split('\n')
    .map((text) => (JSON.parse(text) as { message: string }).message)
  assert.deepEqual(messages.slice(0, 3), ['a', 'b', 'c'])
})

test('suggests where to connect if a node cannot be followed', async (t) => {
  const [user, node] = await nodeWith(t, [line('a')])
  node.answers['GET /api/logs/events'] = problem('P2P_HTTP_COORDINATOR_ONLY', 403)
  const { code, stderr } = await user.run('logs', '-f')
  assert.equal(code, 1)
  assert.match(stderr, /P2P_HTTP_COORDINATOR_ONLY/)
})

test('--trace filters by trace ID, and warnings and errors show theirs', async (t) => {
  const trace = '4bf92f3577b34da6a3ce929d0e0e4736'
  const [user, node] = await nodeWith(t, [
    line('A method failed', { level: 'ERROR', trace_id: trace }),
    line('Begun', { trace_id: trace }),
  ])
  const { code, output, stderr } = await user.run('logs', '--trace', trace.toUpperCase())
  assert.equal(code, 0, stderr)
  assert.match(node.requests.at(-1)?.path ?? '', new RegExp(`&trace_id=${trace}$`))
  assert.deepEqual(
    output.split('\n').map((text) => text.replace(/^.*: /, '')),
    ['Begun', `A method failed trace=${trace}`, ''],
  )
  const wrong = await user.run('logs', '--trace', 'abc')
  assert.equal(wrong.code, 2)
  assert.match(wrong.stderr, /32 hex digits/)
})

test('accepts common spellings of levels and durations', async (t) => {
  const [user, node] = await nodeWith(t, [])
  const { code } = await user.run('logs', '--level', 'warn', '--since', '1h30m')
  assert.equal(code, 0)
  const { searchParams } = new URL(node.requests.at(-1)?.path ?? '', node.url)
  assert.equal(searchParams.get('level'), 'WARNING')
  assert.equal(Date.parse(searchParams.get('since') ?? ''), user.nowMs - 5_400_000)
})
