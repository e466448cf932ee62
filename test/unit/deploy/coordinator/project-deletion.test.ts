import assert from 'node:assert/strict'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import type { Belongings } from '../../../../src/deploy/contract/project-deletion.ts'
import type { DeployRequest } from '../../../../src/deploy/contract/deployment.ts'
import type { ProjectRequest } from '../../../../src/deploy/contract/project.ts'
import { Cluster } from './cluster.ts'

const NO_HOSTS = { first: [], last: [], removed: [], owned: [] }
const WITH_VOLUME = { volumes: { files: 'files' } }

async function start(t: TestContext) {
  const cluster = new Cluster()
  t.after(() => cluster.stop())
  cluster.scansDisks = true
  await cluster.startCoordinator()
  await cluster.startWorker('w1')
  const leader = () => cluster.coordinator ?? assert.fail('no leader')

  function requestOf(project: string, keys: Partial<DeployRequest> = {}): ProjectRequest {
    const service = `${project}-web`
    const artifact = cluster.upload(service, '1.0.0')
    const request = { artifact, placement: { labels: { node: 'w1' } }, healthyMs: 0, ...keys }
    return { project, services: [{ service, request }], isComplete: true, rights: 'admin' }
  }

  return {
    cluster,
    leader,
    requestOf,
    deploy: async (project: string, keys?: Partial<DeployRequest>): Promise<void> => {
      await leader().secrets.set(`${project}/key`, 'value', 'ada')
      await cluster.awaited(leader().projects.deploy(requestOf(project, keys), NO_HOSTS, 'ada'))
      await cluster.pass(3_000)
    },
    writeData: (directory: string): string => {
      const file = join(cluster.dataOf('w1', directory), 'rows')
      mkdirSync(cluster.dataOf('w1', directory), { recursive: true })
      writeFileSync(file, 'rows')
      return file
    },
    deleteShop: (deletesData: boolean, belongings: Belongings[] = []) => {
      const request = { project: 'shop', by: 'ada', knownProjects: [], belongings, access: () => [] }
      return cluster.awaited(leader().deletions.delete(request, { deletesData }))
    },
    secretNames: (): string[] =>
      leader()
        .secrets.list()
        .map(({ name }) => name),
  }
}

test("a deletion leaves a neighbour's data and secrets, and the secrets that it shares", async (t) => {
  const { deploy, leader, writeData, deleteShop, secretNames } = await start(t)
  await deploy('shop', WITH_VOLUME)
  for (const name of ['shop/shared', 'shop-web/own']) await leader().secrets.set(name, 'value', 'ada')
  await deploy('shop-eu', { ...WITH_VOLUME, secrets: { key: 'shop/shared' } })
  const files = ['shop_volumes', 'shop-eu_volumes'].map(writeData)

  const { warnings } = await deleteShop(true)
  assert.match(warnings.join(), /also needs shop\/shared/)
  assert.deepEqual(files.map(existsSync), [false, true])
  assert.deepEqual(secretNames(), ['shop-eu/key', 'shop/shared'])
})

test('a project without data needs no consent, but data that was not yet reported does', async (t) => {
  const { deploy, writeData, deleteShop, secretNames } = await start(t)
  await deploy('shop')
  await deleteShop(false)
  assert.deepEqual(secretNames(), [])

  await deploy('shop')
  const file = writeData('shop-web')
  await assert.rejects(deleteShop(false), /it has data in shop-web/)
  assert.ok(existsSync(file))
  assert.deepEqual(secretNames(), ['shop/key'])
})

test('nothing is deleted while a node does not respond', async (t) => {
  const { cluster, deploy, leader, deleteShop } = await start(t)
  await deploy('shop', WITH_VOLUME)
  await cluster.killWorker('w1')

  await assert.rejects(deleteShop(true), /was not deleted: w1 /)
  assert.deepEqual(leader().projects.servicesOf('shop'), ['shop-web'])
})

test('an interrupted deletion keeps the name and the passwords, and can be repeated on the next leader', async (t) => {
  const { cluster, deploy, leader, requestOf, writeData, deleteShop, secretNames } = await start(t)
  await deploy('shop', WITH_VOLUME)
  const file = writeData('shop_volumes')

  const deployMeanwhile = async (): Promise<void> =>
    void (await leader().projects.deploy(requestOf('shop'), NO_HOSTS, 'bo'))
  await assert.rejects(
    deleteShop(true, [{ what: '', names: [], delete: deployMeanwhile }]),
    /unfinished.*being deleted/,
  )
  await cluster.loseCoordinatorsPower()
  await cluster.pass(10_000)
  assert.ok(leader().deletions.hasRecord('shop'))
  assert.deepEqual(secretNames(), ['shop/key'])

  await deleteShop(true)
  await cluster.loseCoordinatorsPower()
  assert.equal(existsSync(file), false)
  assert.equal(leader().deletions.hasRecord('shop'), false)
  assert.notEqual(leader().deletions.deletedAtMs('shop-web'), undefined)
})
