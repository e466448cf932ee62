import assert from 'node:assert/strict'
import { test } from 'node:test'
import { planHosts } from '../../../../src/gateway/hosts/project-hosts.ts'
import { Permit } from '../../../../src/access/rights/permit.ts'
import { Rights, type RightsNeeds } from '../../../../src/access/rights/rights.ts'
import { parseHost } from '../../../../src/gateway/index.ts'
import { StubGatewayAdmin } from '../../api/support/stub-gateways.ts'
import { hostPlanNeeds, type DeployHostContext } from '../../../../src/access/hosts/deploy-hosts.ts'

const HOSTS = {
  'www.shop.example': 'shop',
  'blog.shop.example': 'blog',
  'bakery.example': 'bakery',
  'bakery.example/news': 'blog',
  'old.agency.example': 'bakery',
  example: 'blog',
  'docs.agency.example/blog': 'blog',
  'www.apps.agency.example': 'blog',
  'pay.agency.example': 'shop-preview-pay',
}
const PROJECTS = ['shop', 'shop-staging', 'shop-pay', 'blog', 'bakery', 'shop-preview-pay']

/** Returns why a project's deploy may not have a host. */
async function refusalOf(project: string, host: string, previewPattern?: string): Promise<string | undefined> {
  const hosts = Object.entries(HOSTS).map(([text, owner]) => ({
    ...parseHost(text),
    service: `${owner}-web`,
    by: '',
    atMs: 0,
  }))
  const grants = [
    { domain: 'cakes.agency.example', project: 'bakery' },
    { domain: 'eu.open.example', project: 'blog' },
  ]
  const admin = Object.assign(new StubGatewayAdmin(), {
    hosts: () => hosts,
    defaultDomain: () => 'apps.agency.example',
    domainGrants: { list: () => grants },
  })
  const needs = {
    clock: { wallMs: () => 0 },
    gatewayAdmin: admin,
    zones: { connected: () => ['shop.example', 'agency.example', 'zone.free.example'], holdOf() {} },
    projects: {
      list: () => PROJECTS.map((name) => ({ name })),
      owners: () => new Map(PROJECTS.map((name) => [`${name}-web`, name])),
      servicesOf: (name: string) => [`${name}-web`],
      stickyHosts: () => [],
      strippingHosts: () => [],
      get() {},
    },
    previews: {
      list: () => [{ project: 'shop', runsAs: 'shop-preview-pay' }],
      settings: () => (previewPattern ? [{ project, hosts: [previewPattern] }] : []),
    },
  }
  const runsAs = previewPattern ? `${project}-preview-new` : project
  const service = `${runsAs}-web`
  const permit = new Permit({
    text: 'ci is limited',
    projects: [runsAs],
    services: [service],
    previewsOf: previewPattern ? [project] : [],
  })
  const rights = new Rights({} as RightsNeeds, { kind: 'person', name: 'ci', role: 'viewer', rights: 'deploy' })
  const { plan } = await planHosts(
    hostPlanNeeds({ needs, admin, rights, permit } as unknown as DeployHostContext),
    { project: runsAs, services: [{ service, request: {}, hosts: [{ host }] }], rights: { services: [] } },
    {
      project,
      services: [{ service, changes: [], refusals: [], warnings: [] } as never],
      unlisted: [],
      warnings: [],
      refusals: [],
    },
  )
  return plan.services[0]?.refusals[0]?.message
}

test('a project gets names in its own domains, in granted ones, and in those that nobody has', async () => {
  const allowed = {
    shop: [
      'shop.example',
      'pay.shop.example',
      '*.eu.shop.example',
      'shop.apps.agency.example',
      'shop-api.apps.agency.example',
    ],
    'shop-staging': ['staging.shop.example', 'api.staging.shop.example', 'shop-staging-api.apps.agency.example'],
    bakery: [
      'cakes.agency.example',
      '*.cakes.agency.example',
      'old.agency.example/docs',
      'a.old.agency.example',
      'www.bakery.example',
    ],
    blog: [
      'new.example',
      'docs.agency.example/news',
      'open.example',
      '*.eu.open.example',
      'a.blog.shop.example',
      '192.0.2.1',
    ],
  }
  for (const [project, hosts] of Object.entries(allowed))
    for (const host of hosts) assert.equal(await refusalOf(project, host), undefined, `${project}: ${host}`)
})

test("a project gets no other name in a connected zone or in another project's domain", async () => {
  const refused = {
    bakery: [
      'pay.shop.example',
      'PAY.Shop.Example./cart',
      'shop.example',
      '*.eu.shop.example',
      'agency.example',
      'x.agency.example',
    ],
    shop: [
      'a.blog.shop.example',
      'a.bakery.example',
      'cakes.agency.example',
      'a.eu.open.example',
      '*.open.example',
      '*.free.example',
      'shop-staging.apps.agency.example',
      'shopping.apps.agency.example',
      'pay.agency.example',
    ],
    blog: [
      'a.bakery.example',
      'docs.agency.example',
      'a.docs.agency.example',
      'apps.agency.example',
      'x.apps.agency.example',
      'bakery.apps.agency.example',
    ],
    'shop-staging': ['pay.shop.example', 'staging.bakery.example'],
    'shop-pay': ['pay.shop.example'],
  }
  for (const [project, hosts] of Object.entries(refused))
    for (const host of hosts)
      assert.match(
        (await refusalOf(project, host)) ?? '',
        new RegExp(`p2p hosts grant [a-z.-]+ --project ${project}$`),
        `${project}: ${host}`,
      )
})

test("a preview gets the names of its pattern, except another project's", async () => {
  assert.equal(await refusalOf('bakery', 'new.agency.example', '*.agency.example'), undefined)
  assert.equal(
    await refusalOf('shop', 'shop-preview-new.apps.agency.example', 'shop-preview-*.apps.agency.example'),
    undefined,
  )
  for (const host of ['cakes.agency.example', 'a.old.agency.example', 'blog.apps.agency.example'])
    assert.match(
      (await refusalOf('shop', host, '*.agency.example')) ?? '',
      /^a preview cannot have .* another project/,
      host,
    )
})
