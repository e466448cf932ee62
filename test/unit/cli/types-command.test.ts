import assert from 'node:assert/strict'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { before, test, type TestContext } from 'node:test'
import { fakeUser } from './fake-context.ts'
import { problem, stubNode, type TestAuthority, testAuthority, writeOperatorFile } from './stub-node.ts'

let authority: TestAuthority
before(async () => {
  authority = await testAuthority()
})

const LEND = {
  name: 'lend',
  description: 'Lends one book',
  params: { type: 'object', properties: { id: { type: 'integer' } }, required: ['id'] },
  result: { type: 'object', properties: { title: { type: 'string' } }, required: ['title'] },
  required_role: 'operator',
  timeout_ms: 30_000,
  cache_ttl_ms: 0,
}
const TAIL = { ...LEND, name: 'tail', params: null, result: null, stream: true, item: { type: 'string' } }

function details(name: string, methods: object[]): object {
  const info = { name, version: '1.0.0', description: 'Lends books', exposed_methods: [], metadata: {} }
  return { status: 'running', health: 'healthy', info, methods: [], method_details: methods }
}

/** A cluster with a dead node, and a live node that runs `library` and `web`, which has no methods. */
async function cluster(t: TestContext) {
  const user = fakeUser(t)
  const node = await stubNode(t, authority)
  node.answers['POST /auth/token'] = {
    body: { access_token: 'token', token_type: 'bearer', expires_in: 43_200, role: 'admin' },
  }
  const service = (methods: string[]) => ({ version: '1.0.0', status: 'healthy', description: '', methods })
  const member = {
    address: '127.0.0.1',
    port: node.port,
    role: 'worker',
    addresses: [],
    capabilities: [],
    metadata: {},
  }
  node.answers['GET /cluster/nodes'] = {
    body: {
      nodes: [
        { ...member, node_id: 'n1', status: 'alive', services: { library: service(['lend']), web: service([]) } },
        { ...member, node_id: 'n2', status: 'dead', services: { gone: service(['x']) } },
      ],
    },
  }
  node.answers['GET /services/library'] = { body: details('library', [LEND, TAIL]) }
  writeOperatorFile(user, node.url, authority)
  return { user, node }
}

test('generates types for running services with methods, and types streams as iterables', async (t) => {
  const { user } = await cluster(t)
  const { code, output } = await user.run('types')
  assert.equal(code, 0)
  assert.match(output, /readonly library: OnNodes<Library>/)
  assert.match(output, /tail\(params\?: object, options\?: CallOptions\): Promise<AsyncIterable<string>>/)
  assert.doesNotMatch(output, /[Ww]eb|[Gg]one/)
})

test('generates only the named services and suggests a match for an unknown one', async (t) => {
  const { user, node } = await cluster(t)
  assert.match((await user.run('types', 'library')).output, /interface Library/)
  node.answers['GET /services/libary'] = problem('P2P_SERVICE_NOT_FOUND', 404)
  const { code, stderr } = await user.run('types', 'libary')
  assert.equal(code, 2)
  assert.match(stderr, /did you mean library/)
})

test('types the keys of p2p.yaml with the services of the chosen environment', async (t) => {
  const { user, node } = await cluster(t)
  assert.match((await user.run('types', '--environment', 'staging')).stderr, /requires a p2p.yaml/)

  mkdirSync(join(user.folder, 'code'))
  writeFileSync(join(user.folder, 'code/main.ts'), "import 'p2p-core/service'")
  const services = '{ books: { path: code, name: library }, till: { path: code } }'
  const environments = '{ staging: { services: { books: { name: null } } } }'
  writeFileSync(join(user.folder, 'p2p.yaml'), `{ name: shop, services: ${services}, environments: ${environments} }`)
  node.answers['GET /services/library'] = { body: { ...details('library', [LEND]), private_method_details: [TAIL] } }
  node.answers['GET /services/shop-staging-books'] = { body: details('shop-staging-books', [LEND]) }

  const production = await user.run('types', '--running')
  assert.match(production.output, /readonly books: OnNodes<Library>\n {2}readonly library: OnNodes<Library>/)
  assert.match(production.output, /tail\(/)
  assert.match(production.stderr, /no types for till: not running in shop\./)

  const staging = await user.run('types', 'books', '--environment', 'staging', '--running')
  assert.match(staging.output, /readonly books: OnNodes<ShopStagingBooks>/)
  assert.doesNotMatch(staging.output, /library/i)
})

test('--check accepts the same types from another cluster, with Windows line endings', async (t) => {
  const { user } = await cluster(t)
  const { output } = await user.run('types')
  const saved = output.replace('"p2p types"', '$& from cluster other').replaceAll('\n', '\r\n')
  writeFileSync(join(user.folder, 'services.ts'), saved)

  assert.doesNotMatch(output, /\bc1\b/)
  assert.equal((await user.run('types', '--file', 'services.ts', '--check')).code, 0)
})

test('--check reports an outdated file through its exit code and writes nothing', async (t) => {
  const { user, node } = await cluster(t)
  const path = join(user.folder, 'services.ts')
  assert.equal((await user.run('types', '--file', 'services.ts')).code, 0)
  const written = readFileSync(path, 'utf8')
  assert.equal((await user.run('types', '--file', 'services.ts', '--check')).code, 0)
  node.answers['GET /services/library'] = { body: details('library', [LEND]) }
  const { code, stderr } = await user.run('types', '--file', 'services.ts', '--check')
  assert.equal(code, 3)
  assert.match(stderr, /Run "p2p types --file services.ts"/)
  assert.equal(readFileSync(path, 'utf8'), written)
  assert.equal((await user.run('types', '--check')).code, 2)
})
