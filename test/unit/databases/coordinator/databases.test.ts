import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { type DatabaseKind, serverLabels } from '../../../../src/base/services/databases.ts'
import type { ProjectRequest } from '../../../../src/deploy/contract/project.ts'
import { databaseManifest } from '../../../../src/databases/engines/manifest.ts'
import { parseManifest } from '../../../../src/service/index.ts'
import { Cluster } from '../../deploy/coordinator/cluster.ts'

const NO_HOSTS = { first: [], last: [], removed: [], owned: [] }
const NET = { net: true, childProcess: false, read: [], write: [] }
const SECRETS = { 'admin.password': 'shop/db.admin', 'app.user': 'shop/db.user', 'app.password': 'shop/db.password' }
const SERVERS = ['postgres:15.4', 'postgres:17.1', 'mariadb:10.11.2', 'mariadb:11.4.1']

async function started(t: TestContext) {
  const cluster = new Cluster()
  t.after(() => cluster.stop())
  await cluster.startCoordinator()
  await cluster.startWorker('w1', serverLabels(SERVERS))
  await cluster.startWorker('w2')
  const coordinator = () => cluster.coordinator ?? assert.fail()
  const requestOf = (database = 'postgres:15', more: Partial<ProjectRequest> = {}): ProjectRequest => {
    const [kind, version] = database.split(':') as [DatabaseKind, string]
    const options = { name: 'app', portName: 'sql', isAdopted: false, hasOwnImage: false, memoryMb: 0, settings: [] }
    const manifest = parseManifest({
      ...databaseManifest({ ...options, kind, version, form: 'program' }),
      permissions: NET,
    })
    cluster.uploaded.set(database, { service: 'shop-db', version: '0.0.0', manifest })
    const app = { user: SECRETS['app.user'], password: SECRETS['app.password'], key: 'shop/KEY' }
    const services: ProjectRequest['services'] = [
      {
        service: 'shop-db',
        request: { artifact: database, secrets: SECRETS, granted: NET },
        generatedSecrets: [
          { name: 'shop/db.admin', length: 40 },
          { name: 'shop/db.user', value: 'app_1' },
          { name: 'shop/db.password', length: 40 },
        ],
      },
      {
        service: 'shop-web',
        request: { artifact: cluster.upload('shop-web', '1.0.0'), secrets: app, placement: { labels: { node: 'w2' } } },
        generatedSecrets: [{ name: 'shop/KEY', length: 33 }],
      },
    ]
    return { project: 'shop', services, isComplete: true, rights: 'operator', ...more }
  }
  const ended = async ({ id }: { id: number }) => {
    while (coordinator().operations.get(id)?.state === 'running') await cluster.pass(1_000)
    return coordinator().operations.get(id) ?? assert.fail()
  }
  const deploy = async (request = requestOf()) => {
    const { operation } = await coordinator().projects.deploy(request, NO_HOSTS, 'ada')
    if (operation) assert.equal((await ended(operation)).state, 'succeeded')
  }
  const refusals = async (request: ProjectRequest) =>
    (await coordinator().projects.plan(request)).services
      .flatMap((plan) => plan.refusals.map(({ message }) => message))
      .join('\n')
  cluster.host('w1').data.add('shop-db')
  const secretsOf = (nodeId: string, service: string) => cluster.host(nodeId).specs.get(service)?.secrets ?? {}
  return { cluster, coordinator, requestOf, ended, deploy, refusals, secretsOf }
}

test("generates each secret once, also for a project's token, and only under the project's name", async (t) => {
  const { coordinator, requestOf, deploy, refusals, secretsOf } = await started(t)
  await coordinator().projects.plan(requestOf())
  assert.deepEqual(coordinator().secrets.list(), [])
  await deploy(requestOf('postgres:15', { rights: { services: [], project: 'shop' } }))
  const first = secretsOf('w2', 'shop-web')
  assert.match(Object.values(first).join(' '), /^app_1 [\da-f]{40} [\da-f]{33}$/)
  assert.equal(secretsOf('w1', 'shop-db')['app.password'], first['password'])
  await deploy()
  assert.deepEqual(
    new Set(
      coordinator()
        .secrets.list()
        .map(({ version }) => version),
    ),
    new Set([1]),
  )
  const generatedSecrets = [{ name: 'backups/s3', length: 32 }]
  const foreign = requestOf('postgres:15', {
    services: requestOf().services.map((each) => ({ ...each, generatedSecrets })),
  })
  assert.match(await refusals(foreign), /backups\/s3 must start with shop\//)
})

test('refuses a version or a kind that the data does not fit, and a secret that is gone, also after a removal', async (t) => {
  const { coordinator, requestOf, ended, deploy, refusals } = await started(t)
  await deploy(requestOf('postgres:17'))
  await assert.rejects(
    coordinator().orchestrator.scale('shop-db', 2, 'ada'),
    /is a database and cannot run with a count of 2/,
  )
  for (const isRemoved of [false, true]) {
    if (isRemoved) await ended(await coordinator().projects.remove('shop', 'ada'))
    assert.match(await refusals(requestOf('postgres:15')), /of PostgreSQL 17, which version 15 cannot read/)
    assert.match(await refusals(requestOf('mariadb:11')), /of PostgreSQL 17, and not of MariaDB/)
    assert.equal(await refusals(requestOf('postgres:17.1')), '')
    const request = { service: 'shop-db', kind: 'postgres', version: '17', labels: {} } as const
    assert.deepEqual(coordinator().databases.formOf(request), { form: 'program' })
  }
  for (const name of ['shop/db.admin', 'shop/KEY']) await coordinator().secrets.delete(name, 'ada')
  assert.match(await refusals(requestOf('postgres:17')), /shop\/db.admin was deleted.*\n.*shop\/KEY was deleted/)
})

test('a higher version of MariaDB needs --force, and one of PostgreSQL a conversion', async (t) => {
  for (const [from, to, expected] of [
    ['mariadb:10.11', 'mariadb:11', /in place, and cannot go back/],
    ['postgres:15', 'postgres:17', /p2p data upgrade shop-db/],
    ['postgres:15', 'postgres:18', /its data is on w1, which has no PostgreSQL 18/],
  ] as const) {
    const { requestOf, deploy, refusals } = await started(t)
    await deploy(requestOf(from))
    assert.match(await refusals(requestOf(to)), expected)
  }
})

test('chooses a container where a node has an engine, and otherwise a node with the server', async (t) => {
  const { cluster, coordinator } = await started(t)
  const formOf = (version: string, labels = {}) =>
    coordinator().databases.formOf({ service: 'db', kind: 'postgres', version, labels }).form
  assert.equal(formOf('15'), 'program')
  assert.throws(() => formOf('16'), /no node has a container engine or PostgreSQL 16.*"postgres:15", "postgres:17"/)
  await cluster.startWorker('w3', { engine: 'linux/amd64' })
  assert.deepEqual([formOf('15'), formOf('15', { node: 'w1' })], ['container', 'program'])
})

test('a rotation revokes the old login only after the apps have the new one, and a second attempt resumes', async (t) => {
  const { cluster, coordinator, ended, deploy, secretsOf } = await started(t)
  await deploy()
  const seen: string[] = []
  cluster.onCall = async (method) => {
    if (method !== 'deploy_agent/call_database') return
    seen.push(`${secretsOf('w2', 'shop-web')['user']} ${secretsOf('w1', 'shop-db')['app.user']}`)
  }
  const old = secretsOf('w2', 'shop-web')['password']
  const { id } = await coordinator().databases.rotate('shop-db', 'ada')
  await cluster.pass(1_000)
  await coordinator().operations.cancel(id, { by: 'ada', isForced: false, mayRestorePrivileges: false })
  assert.match((await ended({ id })).message ?? '', /run p2p db rotate shop-db again/)
  const second = await coordinator().databases.rotate('shop-db', 'ada')
  await cluster.pass(1_000)
  await cluster.loseCoordinatorsPower()
  assert.equal((await ended(second)).state, 'succeeded')
  assert.deepEqual(seen, ['app_1 app_1', 'app_1 app_1', 'app_2 app_2'])
  assert.notEqual(secretsOf('w2', 'shop-web')['password'], old)
  assert.equal(
    coordinator()
      .secrets.list()
      .find(({ name }) => name === 'shop/db.password')?.version,
    2,
  )
  await ended(await coordinator().databases.rotate('shop-db', 'ada'))
  assert.equal(seen.at(-1), 'app_1 app_1')
  const current = secretsOf('w2', 'shop-web')['password']
  await coordinator().orchestrator.rollback('shop-web', 'ada', { generation: 1 })
  await cluster.ended('shop-web')
  assert.equal(secretsOf('w2', 'shop-web')['password'], current, 'a rollback keeps the password')
})

test("no route sets or deletes the login of a database's apps, and the refusal names the rotation", async (t) => {
  const { cluster, coordinator, requestOf, deploy, refusals, secretsOf } = await started(t)
  const { secrets } = coordinator()
  await secrets.set('shop/db.password', 'first', 'ada')
  await secrets.set('shop/db.password', 'chosen', 'ada')
  await deploy()
  assert.equal(secretsOf('w2', 'shop-web')['password'], 'chosen')

  const refusal = /would lock them out.* p2p db rotate shop-db/
  for (const name of ['shop/db.password', 'shop/db.user']) {
    const secretValues = [
      { name: 'shop/KEY', value: 'other' },
      { name, value: 'other' },
    ]
    assert.equal(secrets.list([name])[0]?.loginOf, 'shop-db')
    await assert.rejects(secrets.set(name, 'other', 'ada'), refusal)
    await assert.rejects(secrets.setAll(secretValues, 'ada'), refusal)
    await assert.rejects(secrets.delete(name, 'ada'), /is used by/)

    // A deploy carries only secrets that are named after their service.
    const named = { service: 'shop', request: { artifact: cluster.upload('shop', '1.0.0') }, secretValues }
    const services = [...requestOf().services, named]
    assert.match(await refusals(requestOf('postgres:15', { services, rights: 'admin' })), refusal)
  }

  assert.equal((await secrets.set('shop/db.password', 'chosen', 'ada')).isUnchanged, true)
  assert.equal(secrets.list(['shop/KEY'])[0]?.version, 1)
})

test("a database gets its admin's new password before an app that signs in with it", async (t) => {
  const { cluster, coordinator, requestOf, deploy, secretsOf } = await started(t)
  const request = {
    artifact: cluster.upload('shop-accounts', '1.0.0'),
    secrets: { password: 'shop/db.admin' },
    placement: { labels: { node: 'w2' } },
  }
  await deploy(requestOf('postgres:15', { services: [{ service: 'shop-accounts', request }, ...requestOf().services] }))

  await coordinator().secrets.set('shop/db.admin', 'new', 'ada')
  const seen = new Set<string>()
  for (let count = 0; count < 600; count++) {
    const hasNew = [secretsOf('w1', 'shop-db')['admin.password'], secretsOf('w2', 'shop-accounts')['password']]
    seen.add(hasNew.map((value) => (value === 'new' ? 'new' : 'old')).join(' '))
    await cluster.pass(100)
  }
  assert.deepEqual([...seen].slice(-2), ['new old', 'new new'])
})
