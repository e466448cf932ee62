import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { ProjectRequest } from '../../../../src/deploy/contract/project.ts'
import { Shop } from './shop-file.ts'

const SECRET = 'shop/KEY'
const CANARY = 'canary-51f3'
const RIGHTS: ProjectRequest['rights'][] = ['admin', 'operator', { project: 'shop', services: ['shop-web'] }]

/** Each way in which a secret becomes the cluster's own, with the words that name it. */
const USES: Record<string, (shop: Shop) => unknown> = {
  'the DNS zone shop.example': ({ cluster }) =>
    (cluster.zones.zoneUsing = (name) => (name === SECRET ? 'shop.example' : undefined)),
  'the credentials of backups': ({ cluster, leader }) => {
    cluster.backupTask = async function* () {
      yield { result: {} }
    }
    return cluster.awaited(
      leader.serviceBackups.setDefault({ to: 's3:https://s3.example/all', credentials: SECRET }, 'ada'),
    )
  },
  'the OpenID Connect client secret': ({ cluster }) =>
    cluster.configuredSecrets.set(SECRET, 'the OpenID Connect client secret'),
}

async function openShop(t: TestContext) {
  const shop = new Shop()
  await shop.start()
  t.after(() => shop.cluster.stop())
  await shop.leader.secrets.set(SECRET, `AWS_ACCESS_KEY_ID=${CANARY}`, 'ada')
  const request = (web: Partial<ProjectRequest['services'][number]>, rights: ProjectRequest['rights'] = 'admin') => {
    const whole = shop.request({ web: {} })
    const services = whole.services.map((each) => ({ ...each, ...web, request: { ...each.request, ...web.request } }))
    return { ...whole, services, rights }
  }
  const plan = async (...wanted: Parameters<typeof request>): Promise<string> =>
    JSON.stringify(await shop.cluster.awaited(shop.leader.projects.plan(request(...wanted))))
  const deploy = async (...wanted: Parameters<typeof request>) => shop.ended(await shop.send(request(...wanted)))
  const setVariable = (value: string) =>
    shop.cluster.awaited(
      shop.leader.projects.variables.change(
        { project: 'shop', rights: 'admin', variables: [{ name: 'KEY', value, isSecret: true }], authorise() {} },
        'ada',
      ),
    )
  return { shop, plan, deploy, setVariable }
}

for (const [use, claim] of Object.entries(USES)) {
  test(`no deploy, build, push or variable gets a secret that holds ${use}`, async (t) => {
    const { shop, plan, deploy, setVariable } = await openShop(t)
    assert.equal(await deploy({}), 'succeeded')
    assert.match(shop.leader.pushVariables('shop', false).values['KEY'] ?? '', new RegExp(CANARY))
    await claim(shop)
    const refusal = new RegExp(`${use}, which only the cluster may read`)
    for (const rights of RIGHTS) {
      await assert.rejects(deploy({ request: { secrets: { KEY: SECRET } } }, rights), refusal)
      const build = { commands: ['make'], folder: '.', secrets: { KEY: SECRET } }
      assert.match(await plan({ build: build as never }, rights), refusal)
    }
    await assert.rejects(
      shop.leader.orchestrator.deploy({ service: 'shop-web', secrets: { KEY: SECRET }, rights: 'admin' }, 'ada'),
      refusal,
    )
    await assert.rejects(setVariable('other'), new RegExp(use))
    assert.deepEqual(shop.leader.pushVariables('shop', false).values, {})
    assert.doesNotMatch(JSON.stringify(shop.specs()), new RegExp(CANARY))
  })
}

test('a service that already has such a secret keeps it with a warning, and cannot get it back later', async (t) => {
  const { shop, plan, deploy } = await openShop(t)
  const withSecret = { request: { secrets: { KEY: SECRET } } }
  await deploy(withSecret)
  shop.cluster.configuredSecrets.set(SECRET, 'the OpenID Connect client secret')
  assert.match(await plan(withSecret), /client secret, and shop-web can read it/)
  assert.equal(await deploy({ request: { ...withSecret.request, env: { A: '1' } } }), 'succeeded')
  const { warnings } = await shop.leader.secrets.set(SECRET, 'new', 'ada', 'compare')
  assert.match(warnings?.join() ?? '', /also given to shop-web/)
  assert.equal(await deploy({ request: { env: { A: '2' } } }), 'succeeded')
  await assert.rejects(deploy(withSecret), /only the cluster may read/)
  const rollback = shop.leader.orchestrator.rollback('shop-web', 'ada', { rights: 'admin' })
  await assert.rejects(shop.cluster.awaited(rollback), /only the cluster may read/)
})

test('a project variable whose secret has become the cluster’s own reaches no new service', async (t) => {
  const { shop, deploy, setVariable } = await openShop(t)
  await deploy({})
  await shop.ended((await setVariable(CANARY)).operation?.id)
  shop.cluster.configuredSecrets.set(SECRET, 'the OpenID Connect client secret')
  await assert.rejects(shop.send(shop.request({ web: {}, worker: {} })), /remove or rename the project variable KEY/)
})
