import assert from 'node:assert/strict'
import { test } from 'node:test'
import { decodeJwt } from 'jose'
import { hideNames } from '../../../../src/access/rights/hide-names.ts'
import { type Grant, grantText, isUserRole } from '../../../../src/base/cluster/identity.ts'
import { PASSWORD, startUserServices } from '../support/start-user-services.ts'
import { stubProjects, StubSecrets } from '../../api/support/stub-deployments.ts'
import { jsonBody, startStubNode } from '../../api/support/stub-node.ts'
import { UNRECORDED } from '../support/unrecorded.ts'

const GRANT: Grant = { role: 'operator', projects: ['shop-staging'], views: ['shop'] }

test("a member's projects survive a restart and every kind of renewal", async () => {
  const { admin, signIn, store, clock } = await startUserServices()
  await admin.add({ name: 'ada', password: PASSWORD, ...GRANT }, 'person:operator')
  const first = await signIn()
  const { tokens, signIns, signIn: again } = await startUserServices({ store, clock })
  const provided = { issuer: 'https://id.example', subject: '1', name: 'oidc:ada', ...GRANT }
  for (const token of [
    first.token,
    (await again()).token,
    (await signIns.refresh(first.refreshToken as string, UNRECORDED)).token,
    await tokens.renew(first.token.access_token, { ttlS: 3_600 }),
    (await signIns.byProvider(provided, { from: '192.0.2.7', kind: 'browser', ...UNRECORDED })).token,
  ]) {
    const text = token?.access_token as string
    assert.partialDeepStrictEqual((await tokens.read(text)).principal, GRANT)
    assert.equal(isUserRole(decodeJwt(text)['role']), false)
  }
})

test('a change of role keeps the projects unless it names others, and bad input changes nothing', async () => {
  await using node = await startStubNode({ projects: stubProjects })
  const token = await node.tokenFor('admin')
  const change = async (body: object, name = 'bo'): Promise<string> => {
    const answer = await node.ask(`/api/users/${name}/role`, { ...jsonBody(body, 'PUT'), token })
    return answer.status === 200 ? grantText(answer.json()) : answer.json().detail
  }
  const add = (body: object) => node.ask('/api/users', { ...jsonBody(body), token })
  assert.match(
    (await add({ name: 'bo', role: 'viewer', projects: ['shap'] })).text,
    /Unknown project shap. Did you mean shop/,
  )
  await add({ name: 'bo', role: 'viewer' })
  await add({ name: 'ci', program: 'viewer' })
  assert.equal(await change({ role: 'viewer', projects: ['shop'] }), 'viewer of shop')
  const many = Array.from({ length: 128 }, (_, index) => `p${index}`)
  for (const [body, refusal] of [
    [{ role: 'admin' }, /An admin cannot be limited/],
    [{ projects: [] }, /A member needs a project/],
    [{ projects: ['*'] }, /Invalid request/],
    [{ views: ['shop'] }, /Name those with --project/],
    [{ projects: ['shop'], views: ['shop'] }, /named by both/],
    [{ projects: ['shop'], views: ['blog'] }, /Unknown project blog/],
    [{ projects: many, views: ['shop'], allow_new: true }, /at most 128/],
    [{ projects: many.slice(0, 40).map((name) => name.padEnd(60, 'x')), allow_new: true }, /fit in a cookie/],
  ] as const)
    assert.match(await change({ role: 'operator', ...body }), refusal)
  assert.match(await change({ role: 'operator', projects: ['shop'] }, 'ci'), /is a service account/)
  assert.equal(await change({ role: 'operator' }), 'operator of shop')
  assert.equal(await change({ role: 'operator', projects: null }), 'operator')
})

test("an operator or a member may set a project's new secret, but none of the cluster or of another project", async () => {
  const shared = { name: 'shop/shared', version: 1, updatedAtMs: 0, by: 'ada', usedBy: ['blog'] }
  const secrets = Object.assign(new StubSecrets(), { list: () => [shared] })
  await using node = await startStubNode({
    projects: stubProjects,
    secrets,
    isClusterSecret: (name) => name === 'shop/s3',
  })
  const credentials = { name: 'bo', password: PASSWORD }
  await node.ask('/api/users', {
    ...jsonBody({ ...credentials, role: 'operator', projects: ['shop'], views: ['*'] }),
    token: await node.tokenFor('admin'),
  })
  const member = (await node.ask('/auth/token', jsonBody(credentials))).json().access_token
  const operator = await node.tokenFor('operator')
  const expected = {
    'shop/new': [200, 200],
    'shop-preview/new': [200, 200],
    'shop/shared': [200, 403],
    'shop/s3': [403, 403],
    'shop-staging/new': [403, 403],
    shop: [403, 403],
  }
  for (const [name, statuses] of Object.entries(expected)) {
    const set = async (token: string) =>
      (await node.ask(`/api/secrets/${encodeURIComponent(name)}`, { ...jsonBody({ value: 'x' }, 'PUT'), token })).status
    assert.deepEqual([await set(operator), await set(member)], statuses, name)
  }
  // Viewing the whole cluster does not make them its operator.
  assert.equal((await node.ask('/metrics', { token: member })).status, 200)
  assert.equal((await node.ask('/api/nodes/pending', { token: member })).status, 403)
})

test("hides whole names in explanations, but neither in a user's text nor those that the caller has sent", () => {
  const names = new Set(['pay', 'pay.example', 'blog'])
  const text = 'pay/key, pay.example/a. pay-day blog'
  const hidden = '(hidden), (hidden). pay-day blog'
  assert.deepEqual(
    hideNames({ warnings: [text], details: { any: [text] }, env: { message: text }, subject: text }, names, {
      uses: 'blog:http',
    }),
    { warnings: [hidden], details: { any: [hidden] }, env: { message: text }, subject: text },
  )
})

test('an ordinary word stays readable although another project has it as its name', () => {
  const shown = (message: string): string => hideNames({ message }, new Set(['a', 'app', 'shop'])).message

  assert.equal(shown('Push a fix for the shop, or see app logs'), 'Push a fix for the shop, or see app logs')
  assert.equal(
    shown('The project a has app/key, and shop is the shop project'),
    'The project (hidden) has (hidden), and (hidden) is the (hidden) project',
  )
})
