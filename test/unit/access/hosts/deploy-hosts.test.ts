import assert from 'node:assert/strict'
import { test } from 'node:test'
import { planHosts } from '../../../../src/gateway/hosts/project-hosts.ts'
import { permittedChange } from '../../../../src/access/hosts/host-changes.ts'
import { DASHBOARD } from '../../../../src/gateway/dashboard-host.ts'
import { stubProjects } from '../../api/support/stub-deployments.ts'
import { StubGatewayAdmin } from '../../api/support/stub-gateways.ts'
import { Permit } from '../../../../src/access/rights/permit.ts'
import { Rights, type RightsNeeds } from '../../../../src/access/rights/rights.ts'
import { hostPlanNeeds, type DeployHostContext } from '../../../../src/access/hosts/deploy-hosts.ts'

const HOSTS = [
  { name: 'open.example.com', path: '/', service: 'shop-web' },
  { name: 'staff.example.com', path: '/', service: 'shop-web', login: 'viewer' as const },
  { name: 'p2p.example.com', path: '/', service: DASHBOARD },
  { name: 'p2p.example.com', path: '/shop', service: 'shop-web' },
].map((host) => ({ ...host, by: 'ada', atMs: 0 }))

function pruned(caller: object): ReturnType<typeof planHosts> {
  const admin = Object.assign(new StubGatewayAdmin(), { hosts: () => HOSTS })
  const rights = new Rights({} as RightsNeeds, { kind: 'person', name: 'ci', role: 'viewer', ...caller })
  const context = { needs: {}, admin, rights, permit: Permit.CLUSTER } as unknown as DeployHostContext
  const services = [{ service: 'shop-web', request: {} }]
  return planHosts(
    hostPlanNeeds(context),
    { project: 'shop', services, isComplete: true, prune: true, rights: 'operator' },
    { project: 'shop', services: [], unlisted: [], warnings: [], refusals: [] },
  )
}

test("a project's deploy removes no protected host for a token, and no path of the dashboard's name for an operator", async () => {
  const { steps, plan } = await pruned({ role: 'viewer', rights: 'deploy' })
  assert.deepEqual(steps.removed, ['open.example.com'])
  assert.match(plan.warnings.join(), /staff\.example\.com is not removed, because .* has access rules/)
  assert.deepEqual((await pruned({ role: 'operator' })).steps.removed, ['open.example.com', 'staff.example.com'])
  assert.equal((await pruned({ role: 'admin' })).steps.removed.length, 3)
})

test('no host is routed to a database, but one that already is can still be changed', async () => {
  const hosts = [...HOSTS, { ...HOSTS[0], name: 'old.example.com', service: 'shop-cache' }]
  const list = ([service]: string[]) => [
    { deployment: service === 'shop-cache' ? { database: { kind: 'redis' } } : {} },
  ]
  const context = {
    needs: { deployments: { list }, clock: { wallMs: () => 0 } },
    admin: { hosts: () => hosts },
    rights: new Rights({} as RightsNeeds, { kind: 'person', name: 'ada', role: 'admin' }),
    permit: Permit.CLUSTER,
  } as unknown as DeployHostContext
  for (const host of ['new.example.com', 'open.example.com']) {
    await assert.rejects(permittedChange(context, { host, service: 'shop-cache' }), {
      code: 'P2P_GATEWAY_HOST_INVALID',
      message: /shop-cache, because Redis does not serve HTTP/,
    })
  }
  for (const service of ['shop-cache', 'shop-web'])
    assert.equal((await permittedChange(context, { host: 'old.example.com', service })).service, service)
})

test("an environment takes a preview's host only for a member of the original, or if it replaces that preview", async () => {
  const host = { name: 'eu.example.com', path: '/', service: 'shop-preview-eu-web', by: 'ada', atMs: 0 }
  const preview = { project: 'shop', runsAs: 'shop-preview-eu', branch: 'eu', repository: 'forge.example/shop' }

  async function takesHost(projects: string[], url: string, branch: string): Promise<boolean> {
    const needs = {
      clock: { wallMs: () => 0 },
      previews: { list: () => [preview], settings: () => [] },
      repositories: { list: () => [{ name: 'shop-eu', project: 'shop', url, branch }] },
      projects: { ...stubProjects, servicesOf: (project: string) => [`${project}-web`] },
    } as unknown as RightsNeeds
    const context = {
      needs,
      admin: Object.assign(new StubGatewayAdmin(), { hosts: () => [host] }),
      rights: new Rights(needs, { kind: 'person', name: 'bo', role: 'operator', projects }),
      permit: new Permit({
        text: '',
        isMember: true,
        projects: ['shop-eu'],
        services: ['shop-eu-web'],
        previewsOf: [],
      }),
    } as unknown as DeployHostContext
    const services = [{ service: 'shop-eu-web', request: {}, hosts: [{ host: host.name }] }]
    const { steps } = await planHosts(
      hostPlanNeeds(context),
      { project: 'shop-eu', services, rights: 'operator' },
      { project: 'shop-eu', services: [], unlisted: [], warnings: [], refusals: [] },
    )
    return [...steps.first, ...steps.last].length > 0
  }

  assert.equal(await takesHost(['shop-eu'], 'https://forge.example/shop', 'main'), false)
  assert.equal(await takesHost(['shop-eu'], 'https://forge.example/other', 'eu'), false)
  assert.equal(await takesHost(['shop-eu'], 'https://forge.example/shop', 'eu'), true)
  assert.equal(await takesHost(['shop-eu', 'shop'], 'https://forge.example/shop', 'main'), true)
})

function planStripping(
  hosts: object[],
  stripPrefix?: boolean,
  setByDeploy: string[] = [],
): ReturnType<typeof planHosts> {
  const context = {
    needs: { clock: { wallMs: () => 0 }, projects: { ...stubProjects, strippingHosts: () => setByDeploy } },
    admin: { hosts: () => hosts, setHost: async () => {} },
    rights: new Rights({} as RightsNeeds, { kind: 'person', name: 'ci', role: 'viewer', rights: 'deploy' }),
    permit: Permit.CLUSTER,
  } as unknown as DeployHostContext
  const services = [{ service: 'shop-api', request: {}, hosts: [{ host: 'shop.example/api', stripPrefix }] }]

  return planHosts(
    hostPlanNeeds(context),
    { project: 'shop', services, rights: 'operator' },
    { project: 'shop', services: [], unlisted: [], warnings: [], refusals: [] },
  )
}

const API_HOST = { name: 'shop.example', path: '/api', service: 'shop-api' }

test('a deploy strips the prefix of an existing host after its rollouts, and undoes only its own setting', async () => {
  assert.equal((await planStripping([], true)).steps.first[0]?.stripPrefix, true)
  assert.equal((await planStripping([API_HOST], true)).steps.last[0]?.stripPrefix, true)

  const stripping = [{ ...API_HOST, stripPrefix: true }]
  assert.deepEqual((await planStripping(stripping)).steps.last, [])
  assert.equal((await planStripping(stripping, undefined, ['shop.example/api'])).steps.last[0]?.stripPrefix, false)
})

test('a token cannot strip a prefix for a service whose paths have access rules', async () => {
  const { steps } = await planStripping([API_HOST, { ...API_HOST, path: '/admin', login: 'admin' }], true)
  assert.deepEqual([...steps.first, ...steps.last], [])
})
