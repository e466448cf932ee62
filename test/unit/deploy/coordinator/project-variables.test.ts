import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { VariablesChange } from '../../../../src/deploy/contract/project-variables.ts'
import type { ProjectRequest } from '../../../../src/deploy/contract/project.ts'
import { parseManifest } from '../../../../src/service/index.ts'
import { serviceVariables } from '../../../../src/runtime/drivers/service-variables.ts'
import { fc } from '../../../support/fast-check.ts'
import { Shop } from './shop-file.ts'

const PLACEHOLDERS = { ports: {}, instance: '1', config: {}, secrets: {}, files: {}, uses: {} }
const APPS = ['shop-web', 'shop-worker']

async function openShop(t: TestContext) {
  const shop = new Shop()
  await shop.start()
  t.after(() => shop.cluster.stop())
  const begin = (variables: VariablesChange['variables'], by = 'ada') =>
    shop.cluster.awaited(
      shop.leader.projects.variables.change(
        { project: 'shop', rights: 'operator', variables, authorise: () => {} },
        by,
      ),
    )
  const request = (ofWeb: ProjectRequest['services'][number]['request'] = {}): ProjectRequest => {
    const whole = shop.request({ db: { database: 'postgres' }, web: {}, worker: {} })
    Object.assign(whole.services[1]!.request, ofWeb)
    return whole
  }
  const specOf = (service: string) => shop.specs().find(({ name }) => name === service) ?? assert.fail(service)
  return {
    shop,
    begin,
    request,
    specOf,
    change: async (...variables: VariablesChange['variables']) => shop.ended((await begin(variables)).operation?.id),
    deploy: async (ofWeb?: Parameters<typeof request>[0]) => shop.ended(await shop.send(request(ofWeb))),
    rollBack: async () =>
      shop.ended(
        await shop.send(shop.leader.projects.rollbackRequest({ project: 'shop', actor: 'user', rights: 'admin' })),
      ),
    seenBy(this: void, service: string) {
      const { manifest = {} } =
        shop.cluster.uploaded.get(shop.leader.orchestrator.get(service).deployment.artifact) ?? {}
      return serviceVariables({ ...specOf(service), manifest }, PLACEHOLDERS)
    },
    list: () => shop.leader.projects.variables.list('shop').variables,
    deploymentOf: (service: string) => shop.leader.orchestrator.get(service).deployment,
  }
}

const KINDS = ['set', 'set', 'unset', 'fail', 'cancel', 'failover', 'deploy', 'rollback', 'rotate'] as const

test('after any history, the services have exactly the accepted variables, and the list says so', async (t) => {
  const history = fc.tuple(
    fc.shuffledSubarray([...KINDS, ...KINDS], { minLength: 2 * KINDS.length }),
    fc.infiniteStream(fc.constantFrom('A', 'B', 'KEY')),
  )
  for (const [kinds, names] of fc.sample(history, 2)) {
    const { shop, begin, change, deploy, rollBack, seenBy, specOf, list, deploymentOf } = await openShop(t)
    for (const version of ['a', 'b', 'c']) await deploy({ env: { VERSION: version } })
    const files = new Map<string, object>()
    const expected: Record<string, string> = {}
    let version = 'c'
    for (const [index, kind] of kinds.entries()) {
      const name = names.next().value as string
      const value = `value-${index}`
      const edit = { name, value, isSecret: name === 'KEY' }
      if (kind === 'set' || kind === 'failover') {
        const { operation } = await begin([edit])
        if (kind === 'failover') {
          await shop.cluster.killCoordinator()
          await shop.cluster.startCoordinator()
        }
        assert.equal(await shop.ended(operation?.id), 'succeeded')
        expected[name] = value
      } else if (kind === 'unset') {
        await change({ name, value: null })
        delete expected[name]
      } else if (kind === 'fail') {
        const bad = deploymentOf('shop-worker').generation
        shop.fails = (service) => service === 'shop-worker' && deploymentOf(service).generation > bad
        assert.equal(await change(edit), 'failed')
        shop.fails = () => false
      } else if (kind === 'cancel') {
        const { id } = (await begin([edit])).operation ?? assert.fail()
        await shop.cluster.awaited(
          shop.leader.operations.cancel(id, { by: 'ada', isForced: false, mayRestorePrivileges: false }),
        )
        assert.equal(await shop.ended(id), 'failed')
      } else if (kind === 'deploy') {
        files.set((version = value), { [name]: 'from the file' })
        assert.equal(await deploy({ env: { ...files.get(version), VERSION: version } }), 'succeeded')
      } else if (kind === 'rollback') {
        assert.equal(await rollBack(), 'succeeded')
        assert.notEqual(seenBy('shop-web')['VERSION'], version, 'a rollback skips the changes of variables')
        version = seenBy('shop-web')['VERSION'] ?? ''
      } else if ('KEY' in expected) {
        await shop.cluster.awaited(shop.leader.secrets.set('shop/KEY', (expected['KEY'] = value), 'ada'))
        await shop.ended(shop.leader.operations.list()[0]?.id)
      }
      const steps = kinds.slice(0, index + 1).join()
      assert.deepEqual(seenBy('shop-worker'), expected, steps)
      assert.deepEqual(seenBy('shop-web'), { ...expected, ...files.get(version), VERSION: version }, steps)
      for (const service of APPS) {
        const rows = list().filter(({ services }) => services.includes(service))
        const listed = rows.map((row) => [row.name, row.value ?? shop.leader.secretValue(row.secret ?? '')])
        assert.deepEqual(Object.fromEntries(listed), seenBy(service), steps)
      }
      assert.deepEqual(
        list().filter((row) => row.isOutdated || row.pendingIn?.length || row.source === 'service'),
        [],
        steps,
      )
      assert.deepEqual(shop.leader.projects.get('shop')?.revision?.differingServices, [], steps)
      assert.deepEqual([specOf('shop-db').projectEnv, specOf('shop-db').generation], [undefined, 1])
    }
  }
})

test('bad input and concurrent edits change nothing', async (t) => {
  const { shop, begin, request, list } = await openShop(t)
  await shop.cluster.awaited(shop.leader.secrets.set('shop/OF_DATABASE', 'password', 'ada'))
  const whole = request()
  Object.assign(whole.services[0]!.request.secrets!, { OF_DATABASE: 'shop/OF_DATABASE' })
  whole.services[1]!.generatedSecrets = [{ name: 'shop/GENERATED', length: 32 }]
  await shop.ended(await shop.send(whole))
  const { operation } = await begin([{ name: 'A', value: '1', ifChangedAtMs: 0 }], 'bob')
  await assert.rejects(begin([{ name: 'B', value: '' }]), /bob is still changing the variables of shop/)
  await shop.ended(operation?.id)
  const before = list()
  const large = 'x'.repeat(32_768)
  for (const [edit, message] of [
    [{ name: 'A', value: '2', ifChangedAtMs: 0 }, /bob has set A in the meantime/],
    [{ name: 'OF_DATABASE', value: 'dev', isSecret: true }, /shop-db uses the secret/],
    [{ name: 'GENERATED', value: 'dev', isSecret: true }, /The file generates GENERATED/],
    [{ name: 'PORT', value: '1' }, /PORT is reserved/],
    [{ name: 'p2p_data', value: '1' }, /reserved/],
    [{ name: 'B=hunter2', value: '' }, /"B=…" must be/],
    [{ name: 'B', value: 'a\0' }, /null character/],
    [{ name: 'B', value: `${large}x` }, /the limit is 32768/],
    [{ name: 'B', value: large }, /the limit is 65536/],
    [{ name: 'GOOD', value: '' }, /listed twice/],
  ] as const)
    await assert.rejects(
      begin([{ name: 'GOOD', value: large }, { name: 'S', value: 's', isSecret: true }, edit]),
      message,
    )
  assert.deepEqual([list(), shop.leader.secretValue('shop/S')], [before, undefined])
})

test('a change runs no one-off job and starts no stopped service', async (t) => {
  const { shop, request, change, list, deploymentOf } = await openShop(t)
  const withJob = request({ job: { kind: 'once', retries: 0 }, count: 0 })
  await shop.ended(await shop.send(withJob))
  await shop.cluster.awaited(shop.leader.orchestrator.stop('shop-worker', 'ada'))
  await change({ name: 'A', value: '1' })
  assert.ok(deploymentOf('shop-worker').isStopped)
  await shop.ended(await shop.send(withJob))
  assert.deepEqual([deploymentOf('shop-web').generation, list()[0]?.pendingIn], [1, ['shop-web']])
  await shop.cluster.awaited(shop.leader.orchestrator.start('shop-web', 'ada'))
  assert.deepEqual(list()[0]?.services, APPS)
})

test('an app that has never started collects its variables one by one', async (t) => {
  const { shop, deploy, change, seenBy } = await openShop(t)
  shop.fails = (service) => service === 'shop-web'
  assert.deepEqual([await deploy(), await change({ name: 'A', value: '1' })], ['failed', 'failed'])
  shop.fails = () => false
  assert.equal(await change({ name: 'B', value: '2' }), 'succeeded')
  assert.deepEqual(seenBy('shop-web'), { A: '1', B: '2' })
})

test("a service's own changes and rollbacks keep the variables, however many changes there were", async (t) => {
  const { shop, deploy, change, seenBy, list, rollBack } = await openShop(t)
  for (const version of ['1', '2']) await deploy({ env: { VERSION: version } })
  for (let round = 0; round <= 22; round++) await change({ name: 'A', value: String(round) })
  await rollBack()
  await shop.cluster.awaited(shop.leader.orchestrator.deploy({ service: 'shop-web', env: { A: 'own' } }, 'ada'))
  await change({ name: 'A', value: 'last' })
  assert.deepEqual(
    list().map(({ source }) => source),
    ['project', 'service', 'file'],
  )
  await shop.cluster.awaited(shop.leader.orchestrator.rollback('shop-web', 'ada'))
  await shop.ended(undefined)
  assert.deepEqual(seenBy('shop-web'), { VERSION: '1', A: 'last' })
})

test('undoing a secret that a database has come to use is refused, with a command that sets it everywhere', async (t) => {
  const { shop, change, deploy, request } = await openShop(t)
  await deploy()
  await change({ name: 'KEY', value: 'first', isSecret: true })
  await change({ name: 'KEY', value: 'second', isSecret: true })
  const whole = request()
  Object.assign(whole.services[0]!.request.secrets!, { KEY: 'shop/KEY' })
  await shop.ended(await shop.send(whole))

  assert.throws(
    () => shop.leader.projects.undoRequest({ project: 'shop', revision: 3, actor: 'user', rights: 'admin' }),
    /Cannot undo revision 3 of shop: shop-db also uses the secret shop\/KEY.* p2p secrets set shop\/KEY$/,
  )
})

test('a rollback after a change of variables says how to undo that change', async (t) => {
  const { shop, deploy, change, rollBack } = await openShop(t)
  await deploy()
  await change({ name: 'A', value: 'bad' })
  await assert.rejects(rollBack, /revision 2 \(set A\).*p2p env set shop/)
  const { projects } = shop.leader
  const plan = async () =>
    JSON.stringify(
      await shop.cluster.awaited(
        projects.plan(projects.rollbackRequest({ project: 'shop', actor: 'user', rights: 'admin' })),
      ),
    )
  await deploy({ env: { VERSION: '2' } })
  assert.doesNotMatch(await plan(), /p2p env/)
  await change({ name: 'A', value: null })
  assert.match(await plan(), /revision 4 \(removed A\).*p2p env set shop/)
})

test("a Compose file's environment wins, and its database gets nothing", async (t) => {
  const { shop, begin, seenBy, list } = await openShop(t)
  const services = ['app', 'postgres'].map((image) => {
    const service = `shop-${image}`
    const manifest = parseManifest({ secrets: ['env'], container: { image, envSecret: 'env' } })
    shop.cluster.uploaded.set(image, { service, version: '0.0.0', manifest })
    const request = { artifact: image, secrets: { env: `${service}/env` }, placement: { labels: { role: 'worker' } } }
    return { service, request, secretValues: [{ name: `${service}/env`, value: '{"A":"file"}' }] }
  })
  const whole = { project: 'shop', rights: 'admin', services } as const
  await shop.ended(await shop.send(whole))
  const { warnings, operation } = await begin(['A', 'B'].map((name) => ({ name, value: 'project' })))
  await shop.ended(operation?.id)
  assert.match(warnings.join(), /^shop-app does not get the project variable A: the Compose file/)
  assert.ok((await shop.cluster.awaited(shop.leader.projects.plan(whole))).services[0]?.warnings.includes(warnings[0]!))
  assert.deepEqual([seenBy('shop-app'), seenBy('shop-postgres')], [{ A: 'file', B: 'project' }, { A: 'file' }])
  assert.deepEqual(list()[0]?.overriddenIn, ['shop-app'])
  assert.equal(await shop.send(whole), undefined)
})
