import assert from 'node:assert/strict'
import { suite, type TestContext, test } from 'node:test'
import { fakeUser } from './fake-context.ts'
import { stubNode, testAuthority, writeOperatorFile } from './stub-node.ts'

const authority = await testAuthority()

/** A stub node with an audit log of `count` records, served in pages. */
async function trail(t: TestContext, count: number) {
  const user = fakeUser(t)
  const node = await stubNode(t, authority)
  node.answers['POST /auth/token'] = { body: { access_token: 't', expires_in: 43_200, role: 'admin' } }
  node.answers['GET /api/audit'] = ({ path }) => {
    const query = new URL(path, node.url).searchParams
    const before = Number(query.get('before') ?? count + 1)
    const limit = Number(query.get('limit'))
    const seqs = Array.from({ length: Math.min(limit, before - 1) }, (_, index) => before - 1 - index)
    const record = { time: '2026-01-02T03:04:05.000Z', phase: 'outcome', act: 'POST /api/tokens', who: 'person:ada' }
    return { body: { records: seqs.map((seq) => ({ seq, ...record, outcome: 'succeeded' })) } }
  }
  writeOperatorFile(user, node.url, authority)
  return { user, node }
}

suite('p2p audit', () => {
  test('lists audit records up to the limit', async (t) => {
    const { user, node } = await trail(t, 3_000)
    const { code, output } = await user.run('audit', '--limit', '5', '--who', 'ada')
    assert.equal(code, 0)
    assert.match(output, /3000 +2026-01-02 03:04:05 +person:ada/)
    assert.equal(output.trim().split('\n').length, 6)
    assert.match(node.requests.at(-1)?.path ?? '', /limit=5&who=ada$/)
  })

  test("merges the copies of other coordinators' records by time, across pages", async (t) => {
    const { user, node } = await trail(t, 0)
    node.answers['GET /api/audit'] = ({ path }) => {
      const query = new URL(path, node.url).searchParams
      const copy = query.get('copy')
      const before = Number(query.get('before') ?? 1_201)
      const records = Array.from({ length: Math.min(Number(query.get('limit')), before - 1) }, (_, index) => {
        const seq = before - 1 - index
        const time = new Date(2 * seq + (copy ? 1 : 0)).toISOString()
        return { node_id: copy ?? 'own', seq, time, phase: 'intent', act: 'a', who: 'w' }
      })
      return { body: { records, copies: ['other'] } }
    }
    assert.match((await user.run('audit', '--limit', '2')).output, /^NODE .*\nother +1200 .*\nown +1200 .*\n$/)
    const lines = (await user.run('audit', '--export')).output.trim().split('\n')
    const times = lines.map((line) => Date.parse((JSON.parse(line) as { time: string }).time))
    assert.deepEqual(
      times,
      Array.from({ length: 2_400 }, (_, index) => 2_401 - index),
    )
  })

  test('--since reads a time without a zone as UTC, and refuses a day that does not exist', async (t) => {
    const { user, node } = await trail(t, 1)
    const { TZ: zone } = process.env
    t.after(() => (zone === undefined ? delete process.env['TZ'] : (process.env['TZ'] = zone)))
    process.env['TZ'] = 'America/New_York'
    await user.run('audit', '--since', '2026-01-02 03:04:05')
    assert.match(decodeURIComponent(node.requests.at(-1)?.path ?? ''), /since=2026-01-02T03:04:05\.000Z$/)
    assert.equal((await user.run('audit', '--since', '2026-02-30')).code, 2)
    assert.equal((await user.run('audit', '--since', '2h', '--verify')).code, 2, 'verifying covers every record')
  })

  test('exports all records as JSON lines, newest first', async (t) => {
    for (const count of [0, 1, 1_000, 2_500]) {
      const { user, node } = await trail(t, count)
      const { code, output, stderr } = await user.run('audit', '--export')
      assert.equal(code, 0, stderr)
      const lines = output.split('\n').filter((line) => line !== '')
      const seqs = lines.map((line) => (JSON.parse(line) as { seq: number }).seq)
      assert.deepEqual(
        seqs,
        Array.from({ length: count }, (_, index) => count - index),
      )
      assert.match(stderr, new RegExp(`${count} records`))
      assert.equal(
        node.requests.filter(({ path }) => path.startsWith('/api/audit')).length,
        Math.floor((count - 1) / 1_000) + 1 || 1,
      )
    }
  })
})
