import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { fakeUser } from './fake-context.ts'
import { stubNode, testAuthority, writeOperatorFile } from './stub-node.ts'

const authority = await testAuthority()

async function start(t: TestContext) {
  const user = fakeUser(t)
  const node = await stubNode(t, authority)
  const secrets = [
    { name: 'shop/KEY', version: 1, used_by: [], is_new: true },
    { name: 'shop/TOKEN', version: 2, used_by: ['shop-web'] },
  ]
  node.answers['POST /auth/token'] = { body: { access_token: 't', expires_in: 43_200, role: 'admin' } }
  node.answers['PUT /api/secrets'] = { body: { secrets } }
  writeOperatorFile(user, node.url, authority)
  return { user, sent: () => node.requests.filter(({ method }) => method === 'PUT').map(({ body }) => body) }
}

test('p2p secrets import sends a file in one request, and prints only names', async (t) => {
  const { user, sent } = await start(t)
  const text = '\uFEFFKEY=hunter2-old\r\nEMPTY=\r\nexport TOKEN="hunter2 # ${KEY}"\r\nKEY=hunter2-new\r\n'
  writeFileSync(join(user.folder, '.env'), `\uFEFF${text}`, 'utf16le')
  const { output, stderr } = await user.run('secrets', 'import', 'shop', '.env')
  user.piped = text
  await user.run('secrets', 'import', 'shop', '-')
  const secrets = [
    { name: 'shop/KEY', value: 'hunter2-new' },
    { name: 'shop/TOKEN', value: 'hunter2 # ${KEY}' },
  ]
  assert.deepEqual(sent(), [{ secrets }, { secrets }])
  assert.match(output, /shop\/KEY +created[^]*shop\/TOKEN +updated/)
  assert.match(stderr, /\.env:4 overrides \.env:1\n.*skipped EMPTY.*\n.*TOKEN is stored as written/)
  assert.match(stderr, /Rolling out to shop-web\n.*\n {4}secrets:\n {6}KEY: KEY\n$/)
  assert.doesNotMatch(output + stderr, /hunter2/)
})

test('p2p secrets import sends nothing if a line is malformed, or the file is empty or missing', async (t) => {
  const { user, sent } = await start(t)
  for (const [text, error] of [
    ['A=1\nB="hunter2\n', /stdin:2: the value of B has no closing quote/],
    ['# nothing\n', /stdin contains no variable with a value/],
  ] as const) {
    user.piped = text
    assert.match((await user.run('secrets', 'import', 'shop', '-')).stderr, error)
  }
  assert.match((await user.run('secrets', 'import', 'shop', '.env')).stderr, /Cannot read \.env/)
  assert.deepEqual(sent(), [])
})
