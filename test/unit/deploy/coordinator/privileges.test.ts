import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { DeployRequest } from '../../../../src/deploy/contract/deployment.ts'
import { parseManifest } from '../../../../src/service/index.ts'
import { Cluster } from './cluster.ts'

const ADA = 'person:ada'
const NET = { net: true, childProcess: false, read: [], write: [] }

test('only an admin adds a privilege, and a service keeps only those that it uses', async (t) => {
  const cluster = new Cluster()
  t.after(() => cluster.stop())
  await cluster.startCoordinator()
  await cluster.startWorker('w1')
  const { orchestrator } = cluster
  let patch = 0
  const request = (container: object, privileges?: string[]): DeployRequest => {
    const manifest = parseManifest({ kind: 'container', container, permissions: { net: true, privileges } })
    return {
      service: 'vpn',
      artifact: cluster.upload('vpn', `1.0.${patch++}`, { manifest }),
      placement: { labels: { node: 'w1' } },
    }
  }
  const refusals = async (wanted: DeployRequest) =>
    (await orchestrator.plan(wanted)).refusals.map(({ message }) => message).join()
  const deploy = async (wanted: DeployRequest) => {
    await orchestrator.deploy(wanted, ADA)
    assert.equal(await cluster.ended('vpn'), 'succeeded')
    return orchestrator.get('vpn').deployment.granted.privileges
  }
  assert.throws(() => request({ privileged: true }), /"privileges": \["privileged"\]/)
  const vpn = () => request({ capAdd: ['NET_ADMIN'] }, ['cap=NET_ADMIN'])
  const granted = { ...NET, privileges: ['cap=NET_ADMIN', 'privileged'] }
  assert.match(
    await refusals({ ...vpn(), granted: NET, rights: 'admin' }),
    /as an admin, use --grant net,cap=NET_ADMIN/,
  )
  for (const caller of [{}, { rights: { services: ['vpn'] } }])
    await assert.rejects(
      orchestrator.deploy({ ...vpn(), granted, force: true, ...caller }, ADA),
      /only an admin can grant cap=NET_ADMIN/,
    )
  assert.deepEqual(await deploy({ ...vpn(), granted, rights: 'admin' }), ['cap=NET_ADMIN'])
  assert.deepEqual(await deploy({ ...vpn(), rights: { services: ['vpn'] } }), ['cap=NET_ADMIN'])
  assert.match(
    await refusals({ ...request({ portAddresses: { http: ['0.0.0.0'] } }), rights: { services: ['vpn'] } }),
    /cannot publish ports on 0\.0\.0\.0/,
  )

  assert.equal(await deploy(request({})), undefined)
  await assert.rejects(orchestrator.rollback('vpn', ADA, { force: true }), /only an admin can grant cap=NET_ADMIN/)
  assert.deepEqual((await orchestrator.previewRollback('vpn', { rights: 'admin' })).refusals, [])
})
