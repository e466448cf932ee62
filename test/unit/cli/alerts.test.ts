import assert from 'node:assert/strict'
import { test } from 'node:test'
import { fakeUser } from './fake-context.ts'
import { stubNode, testAuthority, writeOperatorFile } from './stub-node.ts'

test('marks a firing alert whose problem has cleared, and omits its remedy', async (t) => {
  const authority = await testAuthority()
  const user = fakeUser(t)
  const node = await stubNode(t, authority)
  writeOperatorFile(user, node.url, authority)
  const alert = (id: string) => ({
    id: `node/${id}`,
    state: 'firing',
    severity: 'error',
    title: `Node ${id} is not responding`,
    detail: 'No other node can reach it',
    remedy: `Remove ${id}`,
    since: '2026-01-01T00:00:00Z',
  })
  node.answers['POST /auth/token'] = { body: { access_token: 't', expires_in: 3_600, role: 'admin' } }
  node.answers['GET /api/alerts'] = {
    body: { alerts: [alert('a'), { ...alert('b'), is_cleared: true }], silences: [], targets: [] },
  }
  const { output } = await user.run('alerts')
  assert.match(output, /^✗ Node a .*\n +node\/a, started [^,]*\n.*\n +What to do +Remove a\n· Node b .*\n.*, cleared;/)
  assert.doesNotMatch(output, /Remove b/)
})

test('takes the URL of a target from stdin, never prints it, and reports a failed test', async (t) => {
  const authority = await testAuthority()
  const user = fakeUser(t)
  const node = await stubNode(t, authority)
  writeOperatorFile(user, node.url, authority)
  node.answers['POST /auth/token'] = { body: { access_token: 't', expires_in: 3_600, role: 'admin' } }
  node.answers['POST /api/alerts/targets'] = { body: { name: 'ops', format: 'webhook', host: '127.0.0.1' } }
  node.answers['POST /api/alerts/test'] = { body: { results: [{ sent: false, failure: 'status 404' }] } }
  const url = 'http://127.0.0.1/hidden'
  for (const [piped, name, exitCode, text] of [
    [` ${url}\r\n`, 'ops', 1, /generic JSON.*\n.*status 404.*p2p alerts add ops/],
    ['', url, 2, /its URL is a secret/],
    ['hidden', 'ops', 2, /URL on stdin must start with https/],
    [`${url}\n${url}`, 'ops', 2, /one line/],
  ] as const) {
    user.piped = piped
    const { code, stderr } = await user.run('alerts', 'add', name)
    assert.equal(code, exitCode, stderr)
    assert.match(stderr, text)
    assert.doesNotMatch(stderr, /hidden/)
  }
})
