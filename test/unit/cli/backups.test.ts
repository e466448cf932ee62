import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { fakeUser } from './fake-context.ts'
import { stubNode, testAuthority, writeOperatorFile } from './stub-node.ts'

const authority = await testAuthority()
const BACKUP = { id: '0badcafe', time: '2026-01-02T03:00:00.000Z', format: 'files' }
const operation = (kind: string, state: string, more: object = {}) => ({
  status: 202,
  body: { id: '1', kind, state, phase: 'restoring', bytes: 0, notes: [], ...more },
})

async function shop(t: TestContext) {
  const user = fakeUser(t)
  const node = await stubNode(t, authority)
  const directories = ['shop-db', 'shop-wiki'].map((name) => ({
    name,
    services: [name],
    project: 'shop',
    has_data: true,
    last_good: BACKUP,
    operations: [],
  }))
  node.answers['POST /auth/token'] = { body: { access_token: 't', expires_in: 43_200, role: 'admin' } }
  node.answers['GET /api/backups'] = { body: { directories } }
  node.answers['GET /api/backups/shop-db'] = { body: { ...directories[0], backups: [BACKUP], group: [] } }
  writeOperatorFile(user, node.url, authority)
  return { user, node }
}

test('p2p backups set changes no directory of a project if one of them cannot be backed up', async (t) => {
  const { user, node } = await shop(t)
  node.answers['PUT /api/backups/shop-db'] = operation('set', 'succeeded', { message: 'fine', notes: ['a note'] })
  node.answers['PUT /api/backups/shop-wiki'] = operation('set', 'failed', { message: 'On w2: restic is not installed' })
  const { code, stderr } = await user.run('backups', 'set', 'shop', '--to', '/nas')
  assert.equal(code, 1)
  assert.equal(
    stderr,
    'Cannot set up the backups of shop-wiki. On w2: restic is not installed\nThe backup settings of shop were not changed\n',
  )
  const sent = node.requests.filter(({ method }) => method === 'PUT')
  assert.deepEqual(
    sent.map(({ body }) => (body as { dry_run?: boolean }).dry_run),
    [true, true],
  )
})

test('p2p backups default prints the command for each database that it does not change', async (t) => {
  const { user, node } = await shop(t)
  const settings = { to: '/my nas', keep: 3 }
  const unscheduled = [{ name: 'shop-db', database: 'postgres' }]
  node.answers['PUT /api/default-backups'] = { body: { settings, unscheduled, notes: [] } }
  const risks = [{ cause: 'no-backup', text: 'It is not backed up', fix: 'Back it up: p2p backups set shop-db' }]
  node.answers['GET /api/data-safety'] = { body: { data: [{ name: 'shop-db', risks }] } }
  const { output, stderr } = await user.run('backups', 'default', '--to', '/my nas', '--keep', '3')
  assert.match(output, /Destination:? +\/my nas\n/)
  assert.match(stderr, /p2p backups set shop-db\n$/)
  assert.match((await user.run('backups', 'default', '--clear', '--to', '/nas')).stderr, /takes no settings/)
})

test('p2p backups set sends only the settings that it names', async (t) => {
  const { user, node } = await shop(t)
  node.answers['PUT /api/backups'] = { body: { operations: [operation('set', 'succeeded').body] } }
  const sent = async (...flags: string[]): Promise<unknown> => {
    assert.equal((await user.run('backups', 'set', 'shop-db', ...flags)).code, 0)
    const { body } = node.requests.findLast(({ method }) => method === 'PUT') ?? {}
    return (body as { set: unknown }).set
  }
  assert.deepEqual(await sent('--keep', '3'), { settings: { keep: 3 } })
  assert.deepEqual(await sent('--no-continuous', '--no-live'), { settings: { continuous: false, live: false } })
})
