import assert from 'node:assert/strict'
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { TEMPLATE_IMAGES } from '../../../scripts/gallery.ts'
import { parseProjectFile } from '../../../src/project-file/project/project-file.ts'
import { BUILT_IN } from '../../../src/templates/built-in.ts'
import { fakeUser } from '../cli/fake-context.ts'
import { stubNode, testAuthority, writeOperatorFile } from '../cli/stub-node.ts'

test('every built-in template is written without a cluster, is protected, and says how it is tested', async (t) => {
  const user = fakeUser(t)
  assert.deepEqual(
    new Map(BUILT_IN.map(({ name, tested }) => [name, tested])),
    new Map(Object.entries(TEMPLATE_IMAGES).map(([name, images]) => [name, images.length > 0 ? 'stand-in' : 'no'])),
  )
  for (const { name } of BUILT_IN) {
    const { code, stderr } = await user.run('init', '--template', name, '--domain', 'apps.example')
    assert.equal(code, 0, stderr)
    const text = readFileSync(join(user.folder, name, 'p2p.yaml'), 'utf8')
    assert.doesNotMatch(text + stderr, /\{\{|warning/)
    assert.match(text, /login: operator|ADMIN_PASSWORD: \{ generate: true/)
    assert.deepEqual(parseProjectFile(text, 'p2p.yaml').services['web']?.hosts, [`${name}.apps.example`])
    assert.ok(text.includes(`"${name}-staging.apps.example"`))
  }
})

test('bad input writes nothing', async (t) => {
  const user = fakeUser(t)
  const before = readdirSync(user.folder)
  for (const [line, message] of [
    ['--template wordpres', /Did you mean wordpress\?/],
    ['--template ../install', /not found/],
    ['--template catalogue/ghost', /Not signed in/],
    ['--template gitea --host a.example"]', /Invalid domain/],
    ['--template gitea --web', /cannot be used with/],
    ['shop --host a.example', /requires --template/],
    ['shop --domain a.example', /applies only/],
  ] as const) {
    const { code, stderr } = await user.run('init', ...line.split(' '))
    assert.notEqual(code, 0)
    assert.match(stderr, message)
  }
  assert.deepEqual(readdirSync(user.folder), before)
})

test("p2p init uses the cluster's default domain, and goes on if the cluster does not respond", async (t) => {
  const authority = await testAuthority()
  const user = fakeUser(t)
  const node = await stubNode(t, authority)
  writeOperatorFile(user, node.url, authority)
  Object.assign(node.answers, {
    'POST /auth/token': { body: { access_token: 't', token_type: 'bearer', expires_in: 43_200, role: 'admin' } },
    'GET /health': { body: {} },
    'GET /api/hosts': { body: { hosts: [], default_domain: 'apps.example' } },
  })
  assert.equal((await user.run('login')).code, 0)
  writeFileSync(join(user.folder, 'index.html'), '')
  await user.run('init', 'shop', '--from', '.')
  assert.match(readFileSync(join(user.folder, 'p2p.yaml'), 'utf8'), /^ +hosts: \[ ?shop\.apps\.example/m)
  node.answers['GET /health'] = { hangs: true }
  const { code, stderr } = await user.run('init', '--template', 'gitea')
  assert.equal(code, 0)
  assert.match(stderr, /Could not ask the cluster.*Replace gitea\.example with your host/s)
})

test('p2p init writes the versions of databases that the cluster can run, or the usual ones for an older cluster', async (t) => {
  const authority = await testAuthority()
  const user = fakeUser(t)
  const node = await stubNode(t, authority)
  writeOperatorFile(user, node.url, authority)
  Object.assign(node.answers, {
    'POST /auth/token': { body: { access_token: 't', token_type: 'bearer', expires_in: 43_200, role: 'admin' } },
    'GET /health': { body: {} },
    'GET /api/hosts': { body: { hosts: [] } },
  })
  assert.equal((await user.run('login')).code, 0)
  const json = { scripts: { start: 'node a.js' }, dependencies: { pg: '8', redis: '5' } }
  writeFileSync(join(user.folder, 'package.json'), JSON.stringify(json))
  const init = async (): Promise<string> => {
    rmSync(join(user.folder, 'p2p.yaml'), { force: true })
    return (await user.run('init', 'shop', '--from', '.', '--domain', 'own.example')).stderr
  }
  assert.match(await init(), /^Wrote .*postgres:17.*redis:8/s)
  node.answers['GET /api/database-versions'] = { body: { versions: { postgres: '15', redis: '7' } } }
  assert.match(await init(), /postgres:15.*redis:7.*shop\.own\.example/s)
})
