import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Shop } from './shop-file.ts'

test('a rollback over the rename of a one-off job runs neither name again', async (t) => {
  const shop = new Shop()
  const { cluster } = shop
  t.after(() => cluster.stop())
  await shop.start()
  const runs: string[] = []
  for (const { host, artifacts } of cluster.workers.values()) {
    artifacts.kind = 'exec'
    const start = host.deploy.bind(host)
    host.deploy = async (spec, options) => {
      await start(spec, options)
      if (spec.name === 'shop-web') return

      runs.push(spec.name)
      cluster.clock.after(1_000, () => host.happens(spec.name, 'stopped'))
    }
  }

  const deploy = async (job: string): Promise<void> => {
    const request = shop.request({ [job]: {}, web: {} }, { prune: true })
    const [first, second] = request.services.map((each) => each.request)
    Object.assign(first ?? {}, { job: { kind: 'once', retries: 0 }, healthyMs: undefined })
    Object.assign(second ?? {}, { dependsOn: [{ service: `shop-${job}`, healthy: true }], env: { [job]: 'yes' } })
    assert.equal(await shop.ended(await shop.send(request)), 'succeeded')
  }
  await deploy('seed')
  await deploy('init')

  const rollback = shop.leader.projects.rollbackRequest({ project: 'shop', actor: 'user', rights: 'admin' })
  assert.equal(await shop.ended(await shop.send(rollback)), 'succeeded')
  assert.deepEqual(cluster.orchestrator.get('shop-web').deployment.envNames, ['seed'])

  await deploy('init')
  assert.deepEqual(runs, ['shop-seed', 'shop-init'])
})
