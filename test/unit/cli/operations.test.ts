import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { fakeUser, NOW_MS } from './fake-context.ts'
import { stubNode, testAuthority, writeOperatorFile } from './stub-node.ts'

const RUNNING = {
  id: 7,
  kind: 'deploy',
  scope: 'project',
  subject: 'shop',
  state: 'running',
  by: 'ada',
  at_ms: NOW_MS,
  steps: [],
}
const CANCELLED = {
  ...RUNNING,
  state: 'failed',
  cancelled_by: 'bob',
  message: 'Cancelled by bob. shop runs revision 1',
}

/** @param after the response to the cancellation, unless the coordinator lacks the route */
async function cancel(t: TestContext, before: object, after: object | undefined, ...flags: string[]) {
  const authority = await testAuthority()
  const user = fakeUser(t)
  const node = await stubNode(t, authority)
  node.answers['POST /auth/token'] = {
    body: { access_token: 't', token_type: 'bearer', expires_in: 43_200, role: 'admin' },
  }
  node.answers['GET /api/operations/7'] = { body: before }
  if (after) node.answers['POST /api/operations/7/cancel'] = { body: after }
  writeOperatorFile(user, node.url, authority)
  return { ...(await user.run('operations', 'cancel', '7', ...flags)), sent: node.requests.at(-1)?.body }
}

test('p2p operations cancel says what runs afterwards', async (t) => {
  const { code, stderr, output, sent } = await cancel(t, RUNNING, CANCELLED, '--force', '--output', 'json')
  assert.deepEqual([code, sent, JSON.parse(output)], [0, { force: true }, CANCELLED])
  assert.match(stderr, /^Cancelled by bob. shop runs revision 1$/m)
})

test('p2p operations cancel fails if it is too late, or if undoing fails', async (t) => {
  const succeeded = { ...RUNNING, state: 'succeeded', message: 'shop runs revision 2' }
  const stuck = { ...CANCELLED, steps: [{ title: 'Undo', state: 'failed', is_undo: true }] }
  for (const [after, expected] of [
    [succeeded, /had already ended \(succeeded\): shop runs revision 2/],
    [stuck, /Cancelled by bob/],
  ] as const) {
    const { code, stderr } = await cancel(t, RUNNING, after)
    assert.equal(code, 1, stderr)
    assert.match(stderr, expected)
  }
})
