import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ArtifactUploads } from '../../../../src/bundles/contract/artifact-uploads.ts'
import { requireOwnHost, requireSameProtection } from '../../../../src/access/hosts/host-rights.ts'
import { includesRole, type UserRole } from '../../../../src/base/cluster/identity.ts'
import type { Host, HostSettings } from '../../../../src/gateway/contract/gateway-admin.ts'
import { formatHost, HostTable } from '../../../../src/gateway/index.ts'
import { fc } from '../../../support/fast-check.ts'
import { LISTED_ACCOUNTS_MAX } from '../../../../src/base/cluster/member.ts'
import { StoredHosts } from '../../../../src/gateway/coordinator/stored-hosts.ts'
import { MemoryStore } from '../../../support/memory-store.ts'
import { StubGatewayAdmin } from '../../api/support/stub-gateways.ts'
import {
  DIGEST,
  StubDeployments,
  stubOperations,
  StubSecrets,
  StubUploads,
} from '../../api/support/stub-deployments.ts'
import { startUserServices } from '../support/start-user-services.ts'
import { StubAudit } from '../../api/support/stub-audit.ts'
import { type Answer, jsonBody, startStubNode, type StubNode } from '../../api/support/stub-node.ts'
import { Permit } from '../../../../src/access/rights/permit.ts'
import { CLUSTER_LIMITS } from '../../../../src/base/cluster/limits.ts'
import { UnlistedAccounts } from '../../../../src/access/tokens/unlisted-accounts.ts'

const YEAR_MS = 366 * 86_400_000

async function addServiceAccount(node: StubNode, name: string, program: string): Promise<string> {
  const admin = await node.tokenFor('admin')
  const made = await node.ask('/api/users', { ...jsonBody({ name, program }), token: admin })
  assert.equal(made.status, 201, made.text)
  return made.json().token as string
}

const status = async (answer: Promise<Answer>): Promise<number> => (await answer).status

test('a metrics service account can read metrics at any time, and nothing else', async () => {
  await using node = await startStubNode()
  const token = await addServiceAccount(node, 'prometheus', 'metrics')
  node.clock.advance(3 * YEAR_MS)
  assert.equal(await status(node.ask('/metrics', { token })), 200)
  assert.equal(await status(node.ask('/health', { token })), 200)
  assert.deepEqual((await node.ask('/metrics/targets', { token })).json()[1], {
    targets: ['10.0.0.8:8001'],
    labels: { node: 'worker-1', role: 'worker' },
  })
  const call = jsonBody({ jsonrpc: '2.0', method: 'inventory/list', id: 1 })
  for (const answer of [
    await node.ask('/cluster/nodes', { token }),
    await node.ask('/api/status', { token }),
    await node.ask('/auth/session', { token }),
    await node.ask('/auth/session', jsonBody({ credential: token })),
    await node.ask('/rpc', { ...call, token }),
  ]) {
    assert.equal(answer.status, 403, answer.text)
    assert.match(answer.json().detail, /^prometheus .*service account .*can only read metrics/)
  }
  assert.equal(node.calls.length, 0)
})

test('a deploy service account can deploy and roll back, but has no other operator rights', async () => {
  const deployments = new StubDeployments()
  await using node = await startStubNode({ deployments, artifacts: new StubUploads(), secrets: new StubSecrets() })
  const token = await addServiceAccount(node, 'build', 'deploy')
  assert.equal((await node.ask('/auth/session', { token })).json().program, 'deploy')
  const ask = (path: string, body: object, method = 'POST') => node.ask(path, { ...jsonBody(body, method), token })
  const plan = await ask('/api/deployments/shop/plan', { artifact: DIGEST })
  assert.equal(plan.status, 200, plan.text)
  assert.equal(await status(ask('/api/deployments/shop', { artifact: DIGEST }, 'PUT')), 202)
  assert.equal(await status(node.ask('/api/deployments', { token })), 200)
  for (const refused of [
    await ask('/api/deployments/shop/stop', {}),
    await ask('/api/nodes/worker-1/drain', {}),
    await node.ask('/api/secrets', { token }),
  ]) {
    assert.match(refused.json().detail, /build is a service account that can only deploy and view/)
  }
  await ask('/rpc', { jsonrpc: '2.0', method: 'inventory/list', id: 1 })
  const [call] = node.calls
  assert.equal(call?.request.caller.kind === 'person' && call.request.caller.role, 'viewer')
})

test('a deploy token cancels only its own operations, and only an admin cancels a restore', async () => {
  const stub = stubOperations(new StubDeployments())
  const operations = [
    { kind: 'deploy', by: 'person:build' },
    { kind: 'deploy', by: 'person:grace' },
    { kind: 'restore', by: 'person:grace' },
  ] as const
  const get = (id: number) => ({ ...(stub.get(id) ?? assert.fail()), ...operations[id - 1] })
  await using node = await startStubNode({ operations: { ...stub, get } })
  const answers = async (token: string) =>
    Promise.all([1, 2, 3].map((id) => status(node.ask(`/api/operations/${id}/cancel`, { ...jsonBody({}), token }))))
  assert.deepEqual(await answers(await addServiceAccount(node, 'build', 'deploy')), [202, 403, 403])
  assert.deepEqual(await answers(await node.tokenFor('operator')), [202, 202, 403])
  assert.deepEqual(await answers(await node.tokenFor('admin')), [202, 202, 202])
})

test('a limited deploy token lists only its own data', async () => {
  await using node = await startStubNode({ deployments: new StubDeployments() })
  const admin = await node.tokenFor('admin')
  const account = jsonBody({ name: 'ci', program: 'deploy', services: ['shop'] })
  const { token } = (await node.ask('/api/users', { ...account, token: admin })).json()
  const listed = async (credential: string) =>
    (await node.ask('/api/volumes', { token: credential }))
      .json()
      .directories.map((row: { directory: string }) => row.directory)
  assert.deepEqual([await listed(token), await listed(admin)], [['shop'], ['shop', 'wiki']])
})

test('a limited deploy token reads only the images of its own services', async () => {
  const image = { name: 'postgres:17', config: '{}' }
  const artifacts = Object.assign(new StubUploads() as ArtifactUploads, { findImages: async () => [image] })
  await using node = await startStubNode({ deployments: new StubDeployments(), artifacts })
  const admin = await node.tokenFor('admin')
  const listed = async (service: string) => {
    const account = jsonBody({ name: `${service}-ci`, program: 'deploy', services: [service] })
    const { token } = (await node.ask('/api/users', { ...account, token: admin })).json()
    return (await node.ask('/api/images?service=shop', { token })).json().images
  }
  assert.deepEqual([await listed('shop'), await listed('blog')], [[{ service: 'shop', ...image }], []])
})

test('a limited deploy token changes only its own services, even after a reset', async () => {
  const deployments = new StubDeployments()
  await using node = await startStubNode({ deployments, artifacts: new StubUploads(), secrets: new StubSecrets() })
  const admin = await node.tokenFor('admin')
  const add = (program: string) =>
    node.ask('/api/users', { ...jsonBody({ name: 'ci', program, services: ['blog'] }), token: admin })
  assert.equal(await status(add('operator')), 400)
  assert.deepEqual((await add('deploy')).json().user.services, ['blog'])
  const token = (await node.ask('/api/users/ci/reset', { ...jsonBody({}), token: admin })).json().token as string
  const ask = (path: string, body: object, method = 'POST') => node.ask(path, { ...jsonBody(body, method), token })
  for (const refused of [
    await ask('/api/deployments/shop', { artifact: DIGEST }, 'PUT'),
    await ask('/api/deployments/shop/plan', {}),
    await ask('/api/deployments/shop/rollback', {}),
  ]) {
    assert.equal(refused.status, 403)
    assert.match(refused.json().detail, /ci is limited to blog, so it cannot change shop/)
  }
  assert.equal(await status(ask('/api/deployments/blog', { artifact: DIGEST }, 'PUT')), 202)
  assert.deepEqual(deployments.done, [
    ['deploy', { artifact: DIGEST, service: 'blog', rights: { services: ['blog'] } }, 'person:ci'],
  ])
})

test('checks a host for a service that is not deployed yet, and stores nothing', async () => {
  const hosts = new StoredHosts({ store: new MemoryStore() }, () => {})
  await hosts.set({ name: 'shop.example', path: '/', service: 'shop', by: 'ada', atMs: 0 })
  const gatewayAdmin = Object.assign(new StubGatewayAdmin(), {
    hosts: () => hosts.list(),
    setHost: hosts.set.bind(hosts),
  })
  await using node = await startStubNode({ gatewayAdmin })
  const admin = await node.tokenFor('admin')
  const account = jsonBody({ name: 'ci', program: 'deploy', services: ['blog'] })
  const limited = (await node.ask('/api/users', { ...account, token: admin })).json().token as string
  const plan = async (host: string, token: string) => {
    const answer = await node.ask(`/api/hosts/${encodeURIComponent(host)}/plan`, {
      ...jsonBody({ service: 'blog' }),
      token,
    })
    return answer.status === 204 ? 'accepted' : answer.json().code
  }
  assert.equal(await plan('blog.example', limited), 'accepted')
  assert.equal(await plan('shop.example/blog', limited), 'P2P_RPC_ACCESS_DENIED')
  assert.equal(await plan('shop.example', admin), 'P2P_GATEWAY_HOST_TAKEN')
  assert.equal(await plan('not a host', admin), 'P2P_GATEWAY_HOST_INVALID')
  assert.deepEqual(
    hosts.list().map(({ service }) => service),
    ['shop'],
  )
})

test('a limited deploy token cannot take requests from the host of another service', () => {
  const hosts = [
    { name: 'shop.example', path: '/', service: 'shop' },
    { name: 'shop.example', path: '/blog', service: 'blog' },
    { name: '*.apps.example', path: '/', service: 'shop' },
    { name: 'drafts.example', path: '/', service: 'drafts', login: 'viewer' as const },
  ].map((host) => ({ ...host, by: 'ada', atMs: 0 }))
  const route = (name: string, path: string, service: string | undefined) => () =>
    requireOwnHost(new Permit({ text: 'ci', services: ['blog', 'drafts'], projects: [], previewsOf: [] }), hosts, {
      name,
      path,
      service,
    })
  route('shop.example', '/blog', 'blog')()
  route('blog.example', '/', 'blog')()
  for (const refused of [
    route('shop.example', '/', 'blog'),
    route('shop.example', '/login', 'blog'),
    route('a.apps.example', '/', 'blog'),
    route('*.example', '/', 'blog'),
    route('blog.example', '/', 'shop'),
    route('blog.example', '/', undefined),
    route('drafts.example', '/', 'blog'),
  ]) {
    assert.throws(refused, { code: 'P2P_RPC_ACCESS_DENIED' })
  }
})

test('no host that a deploy token may add lets a visitor reach a page that was protected', () => {
  const caller = { kind: 'person', name: 'ci', role: 'viewer', rights: 'deploy' } as const
  const place = {
    name: fc.constantFrom('a.example', 'b.example', '*.example'),
    path: fc.constantFrom('/', '/admin'),
    service: fc.constantFrom('app', 'other'),
  }
  const login = fc.constantFrom(undefined, 'viewer' as const, 'admin' as const)
  const rules = fc.constantFrom<HostSettings>(
    {},
    { login: 'viewer' },
    { login: 'admin' },
    { passwordHash: 'x' },
    { allow: ['10.0.0.1'] },
  )
  const host = fc
    .tuple(fc.record(place), rules)
    .map(([where, rule]): Host => ({ ...where, ...rule, by: 'ada', atMs: 0 }))
  /** Whether a visitor from outside, with no password and at most this role, reaches the path of the app. */
  const reaches = (hosts: Host[], path: string, role: UserRole | undefined): boolean =>
    ['a.example', 'b.example', 'c.example'].some((name) => {
      const table = new HostTable(hosts)
      const found = table.find(name, path)
      if (found?.service !== 'app') return false
      const { login: needed, allowLists, passwordHashes } = table.rulesFor(name, found, path)
      return (
        allowLists.length + passwordHashes.length === 0 &&
        (!needed || (role !== undefined && includesRole(role, needed)))
      )
    })
  let accepted = 0
  fc.assert(
    fc.property(
      fc.uniqueArray(host, { selector: formatHost, maxLength: 4 }),
      fc.record(place),
      login,
      (hosts, where, role) => {
        fc.pre(!hosts.some((each) => formatHost(each) === formatHost(where)))
        // Only a whole hostname can have a login.
        fc.pre([...hosts, { ...where, login: role }].every((each) => each.path === '/' || !each.login))
        const change = { ...where, by: 'ci', atMs: 0 }
        try {
          requireSameProtection(caller, hosts, { ...change, settings: role ? { login: role } : {} })
        } catch {
          return
        }
        accepted++
        const after = [...hosts, { ...change, ...(role && { login: role }) }]
        const unguarded = hosts.map(({ name, path, service }) => ({
          ...change,
          name,
          path,
          service: service as string,
        }))
        for (const path of ['/', '/admin/users']) {
          for (const visitor of [undefined, 'viewer'] as const) {
            const wasProtected = reaches(unguarded, path, visitor) && !reaches(hosts, path, visitor)
            assert.ok(!wasProtected || !reaches(after, path, visitor), `${path} as ${visitor}`)
          }
        }
      },
    ),
    { numRuns: 3_000 },
  )
  assert.ok(accepted > 1_000, `${accepted} changes were accepted`)
})

test('a service account has the rights of its role, is listed and audited by name, and cannot be an admin', async () => {
  const audit = new StubAudit()
  await using node = await startStubNode({ audit })
  const token = await addServiceAccount(node, 'build', 'operator')
  assert.equal(audit.written[1]?.includes('build, service account for operator'), true, audit.written[1])
  assert.equal(await status(node.ask('/api/status', { token })), 200)
  assert.equal(await status(node.ask('/api/users', { token })), 403)
  const admin = await node.tokenFor('admin')
  const { users } = (await node.ask('/api/users', { token: admin })).json()
  assert.deepEqual([users[0].name, users[0].program, users[0].has_password], ['build', 'operator', false])
  const setRole = (role: string) => node.ask('/api/users/build/role', { ...jsonBody({ role }, 'PUT'), token: admin })
  assert.equal((await setRole('admin')).json().code, 'P2P_RPC_INVALID_PARAMS')
  assert.equal(await status(setRole('viewer')), 200)
  assert.equal((await node.ask('/auth/session', { token })).json().role, 'viewer')
  for (const program of ['admin', 'root']) {
    const answer = await node.ask('/api/users', { ...jsonBody({ name: 'x', program }), token: admin })
    assert.equal(answer.status, 400, program)
  }
})

test('a token stops working when its service account is removed or reset', async () => {
  await using node = await startStubNode()
  const token = await addServiceAccount(node, 'screen', 'viewer')
  const admin = await node.tokenFor('admin')
  const reset = await node.ask('/api/users/screen/reset', { method: 'POST', token: admin })
  const next = reset.json().token as string
  assert.equal((await node.ask('/api/status', { token })).json().code, 'P2P_AUTH_TOKEN_INVALID')
  assert.equal(await status(node.ask('/api/status', { token: next })), 200)
  const withPassword = jsonBody({ password: 'correct horse battery staple' })
  assert.equal(await status(node.ask('/api/users/screen/reset', { ...withPassword, token: admin })), 400)
  assert.equal(await status(node.ask('/auth/revoke', { method: 'POST', token: next })), 403)
  assert.equal(await status(node.ask('/api/users/screen', { method: 'DELETE', token: admin })), 204)
  assert.equal((await node.ask('/api/status', { token: next })).json().code, 'P2P_AUTH_TOKEN_INVALID')
})

test('a wall display signs in once with its token and stays signed in', async () => {
  await using node = await startStubNode()
  const token = await addServiceAccount(node, 'screen', 'viewer')
  const opened = await node.ask('/auth/session', jsonBody({ link: token }))
  assert.deepEqual(opened.json(), { name: 'screen', role: 'viewer', expires_at: null })
  const [cookie = ''] = (opened.headers.get('set-cookie') ?? '').split(';')
  node.clock.advance(YEAR_MS)
  const later = await node.ask('/auth/session', { headers: { cookie } })
  assert.equal(later.json().name, 'screen')
  assert.match(later.headers.get('set-cookie') ?? '', /Max-Age=34560000/)
  const left = await node.ask('/auth/session', { method: 'DELETE', headers: { cookie } })
  assert.match(left.headers.get('set-cookie') ?? '', /Max-Age=0/)
  assert.equal(await status(node.ask('/api/status', { token })), 200, 'only an admin can revoke the token')
})

test('stores only token hashes, notifies listeners of each change and limits the number of service accounts', async () => {
  const { admin, users, store } = await startUserServices()
  const told: number[] = []
  const unsubscribe = users.onServiceAccountsChange(() => told.push(users.serviceAccounts().length))
  const { token = '' } = await admin.addServiceAccount({ name: 'first', rights: 'metrics' }, 'person:ada')
  assert.equal(store.text().includes(token.slice(-20)), false)
  await admin.reset('first')
  await admin.remove('first')
  assert.deepEqual(told, [1, 1, 0])
  unsubscribe()
  for (let i = 0; i < CLUSTER_LIMITS.serviceAccounts.max; i++)
    await admin.addServiceAccount({ name: `p${i}`, rights: 'viewer' }, 'person:ada')
  const tooMany = admin.addServiceAccount({ name: 'one-more', rights: 'viewer' }, 'person:ada')
  await assert.rejects(tooMany, { code: 'P2P_RPC_TOO_MANY_ITEMS' })
  await assert.rejects(admin.addServiceAccount({ name: 'p1', rights: 'viewer' }, 'x'), { code: 'P2P_AUTH_USER_EXISTS' })
  const again = await startUserServices({ store })
  assert.deepEqual(again.admin.list(), admin.list())
  assert.deepEqual(new Set(again.users.serviceAccounts('listed')), new Set(users.serviceAccounts('listed')))
  assert.equal(users.serviceAccounts('listed').length, LISTED_ACCOUNTS_MAX)
})

test('a node fetches the unlisted accounts once for each change, and never uses an outdated copy', async () => {
  const accounts = [{ name: 'ci', rights: 'deploy', hash: 'x' }]
  let isLeaderUp = true
  const unlisted = new UnlistedAccounts(async () => (isLeaderUp ? accounts : assert.fail('The leader is down')))
  assert.deepEqual(await unlisted.of({ nodeId: 'c1', unlistedAccounts: 'first' }), accounts)

  isLeaderUp = false
  assert.deepEqual(await unlisted.of({ nodeId: 'c1', unlistedAccounts: 'first' }), accounts)
  assert.deepEqual(await unlisted.of({ nodeId: 'c1' }), [])
  await assert.rejects(unlisted.of({ nodeId: 'c1', unlistedAccounts: 'second' }), { code: 'P2P_CLUSTER_NO_LEADER' })

  isLeaderUp = true
  assert.deepEqual(await unlisted.of({ nodeId: 'c1', unlistedAccounts: 'second' }), accounts)
})
