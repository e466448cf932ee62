import assert from 'node:assert/strict'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { isPreviewName } from '../../../src/pushes/contract/preview-name.ts'
import { previewNameOf, type PreviewSettings } from '../../../src/pushes/contract/previews.ts'
import type { ProjectRequest } from '../../../src/deploy/contract/project.ts'
import { CONTAINER } from '../../../src/service/definition/container.ts'
import { type Manifest, privilegesOf } from '../../../src/service/index.ts'
import { fc } from '../../support/fast-check.ts'
import { Cluster } from '../deploy/coordinator/cluster.ts'

const HOUR_MS = 3_600_000
const SETTINGS: PreviewSettings = {
  project: 'shop',
  hosts: ['*.shop.example'],
  isPublic: false,
  max: 2,
  instances: 1,
  memoryMb: 1_024,
  expireMs: HOUR_MS,
}

type Wanted = Partial<ProjectRequest['services'][number]> & { manifest?: Manifest }

/** Starts a cluster that allows previews of `shop`. Every project has one service, with a volume and a secret, on w1. */
async function start(t?: TestContext, settings: Partial<PreviewSettings> = {}) {
  const cluster = new Cluster()
  t?.after(() => cluster.stop())
  cluster.scansDisks = true
  await cluster.startCoordinator()
  for (const nodeId of ['w1', 'w2']) await cluster.startWorker(nodeId)
  const leader = () => cluster.coordinator ?? assert.fail('no leader')
  await leader().previews.allow({ ...SETTINGS, ...settings }, 'ada')
  let version = 0
  const requestOf = (project: string, { manifest = {}, ...wanted }: Wanted, preview?: string): ProjectRequest => {
    const { service = `${project}-web` } = wanted
    const request = {
      artifact: cluster.upload(service, `1.0.${version++}`, { manifest }),
      placement: { labels: { node: 'w1' } },
      volumes: { files: 'files' },
      secrets: { key: `${service}/key` },
      healthyMs: 0,
      ...wanted.request,
    }
    return leader().previews.confine({
      project,
      services: [{ secretValues: [{ name: `${service}/key`, value: 'value' }], ...wanted, service, request }],
      isComplete: true,
      rights: 'admin',
      ...(preview !== undefined && { preview: { project: 'shop', name: preview } }),
    })
  }
  const filesOf = (project: string): string[] => [
    join(cluster.dataOf('w1', `${project}_volumes`), 'files'),
    join(dirname(cluster.dataOf('w1', `${project}-web`)), 'home'),
    join(dirname(cluster.dataOf('w2', `${project}-web`)), 'set-aside'),
  ]
  const deploy = async (project: string, wanted: Wanted = {}, preview?: string): Promise<void> => {
    const request = requestOf(project, wanted, preview)
    const routes = request.services.flatMap(({ service, hosts = [] }) => hosts.map((host) => ({ ...host, service })))
    await cluster.awaited(
      leader().projects.deploy(request, { first: routes, last: [], removed: [], owned: routes }, 'ada'),
    )
    await cluster.pass(3_000)
    for (const file of filesOf(project)) {
      mkdirSync(dirname(file), { recursive: true })
      writeFileSync(file, '')
    }
  }
  return {
    cluster,
    leader,
    requestOf,
    deploy,
    preview: (name: string, wanted: Wanted = { hosts: [{ host: `${name}.shop.example` }] }) =>
      deploy(`shop-preview-${name}`, wanted, name),
    async plan(wanted: Wanted) {
      const plan = await leader().projects.plan(requestOf('shop-preview-a', wanted, 'a'))
      const refusals = [...plan.refusals, ...plan.services.flatMap((each) => each.refusals)]
      return { ...plan, denials: refusals.flatMap(({ code, message }) => (code.endsWith('DENIED') ? message : [])) }
    },
    /** The kinds of things that a project has. */
    traces: (project: string): string[] =>
      Object.entries({
        status: leader().projects.get(project),
        revisions: leader().projects.revisions(project).length,
        service: Object.keys(cluster.running(`${project}-web`)).length,
        secret: leader().secretValue(`${project}-web/key`),
        host: [...cluster.hosts.values()].some(({ service }) => service === `${project}-web`),
        files: filesOf(project).some((file) => existsSync(file)),
      }).flatMap(([kind, isThere]) => (isThere ? kind : [])),
    async pass(seconds: number) {
      for (let passed = 0; passed < seconds; passed += 2) await cluster.pass(2_000)
    },
  }
}

const EVERYTHING = ['status', 'revisions', 'service', 'secret', 'host', 'files']

test('different branches get different valid names', () => {
  const branch = fc.oneof(fc.string({ unit: 'binary' }), fc.stringMatching(/^[aA/_-]{1,30}$/))
  fc.assert(
    fc.property(branch, branch, (one, other) => {
      const name = previewNameOf(one)
      assert.ok(isPreviewName(name), name)
      assert.equal(previewNameOf(other) === name, one === other)
      assert.equal(previewNameOf(name) === name, one === name)
    }),
  )
  assert.equal(previewNameOf('try-five'), 'try-five')
  assert.match(previewNameOf('Fix/Cart #2'), /^fix-cart-2-[0-9a-f]{8}$/)
})

test('previews need permission, are limited in number, and expire after their last deploy', async (t) => {
  const shop = await start(t)
  await shop.preview('a')
  await shop.preview('b')
  await assert.rejects(shop.preview('c'), /limit of 2 previews.*p2p previews remove shop NAME/)
  await shop.cluster.pass(HOUR_MS / 2)
  await shop.preview('a')
  await shop.leader().previews.disallow('shop')
  await assert.rejects(shop.preview('a'), /not allowed.*p2p previews allow shop/)
  await shop.cluster.pass(HOUR_MS / 2)
  await shop.pass(20)
  assert.deepEqual([shop.traces('shop-preview-a'), shop.traces('shop-preview-b')], [EVERYTHING, []])
})

test('a preview has a login, no backups and no schedule, and says so', async (t) => {
  const shop = await start(t, { isPublic: true })
  await shop.preview('a')
  assert.deepEqual(shop.cluster.hosts.get('a.shop.example')?.settings, {})
  await shop.leader().previews.allow(SETTINGS, 'ada')
  assert.deepEqual(shop.cluster.hosts.get('a.shop.example')?.settings, { login: 'viewer' })
  assert.equal(shop.requestOf('shop-preview-b', {}, 'b').services[0]?.backup, false, 'it declines the default backups')
  const wanted = { hosts: [{ host: 'b.shop.example', login: null }], backup: { to: '/nas' } }
  await shop.preview('b', wanted)
  assert.deepEqual(shop.cluster.hosts.get('b.shop.example')?.settings, { login: 'viewer' })
  assert.deepEqual(
    shop
      .leader()
      .serviceBackups.list()
      .filter(({ settings }) => settings),
    [],
  )
  assert.match((await shop.plan(wanted)).warnings.join(), /backups of shop-preview-a-web.*login: none/)
  const cron = await shop.plan({
    request: { job: { kind: 'cron', schedule: '* * * * *', timeZone: 'UTC', retries: 0 } },
  })
  assert.deepEqual([cron.services, cron.denials.length], [[], 1])
})

test('a preview gets the shared secrets, but never one of production, even if an operator gave it one', async (t) => {
  const shop = await start(t)
  for (const name of ['shop-preview/mail', 'shop-preview/used', 'shop/mail'])
    await shop.leader().secrets.set(name, 'x', 'ada')
  await shop.deploy('shop', { request: { secrets: { used: 'shop-preview/used' } } })
  await shop.preview('a', {
    request: { secrets: { mail: 'shop-preview-a/mail', key: 'shop-preview-a/key' } },
    generatedSecrets: [{ name: 'shop-preview-a/key', length: 32 }],
  })
  const service = 'shop-preview-a-web'
  assert.deepEqual(shop.cluster.orchestrator.get(service).deployment.secrets, {
    mail: 'shop-preview/mail',
    key: 'shop-preview-a/key',
  })
  await shop.cluster.awaited(shop.cluster.orchestrator.deploy({ service, secrets: { key: 'shop/mail' } }, 'ada'))
  await shop.pass(10)
  assert.deepEqual(shop.cluster.host('w1').specs.get(service)?.callsOnly, [service])
  for (const key of ['shop/mail', 'shop-preview/used', 'shop-web/key', 'shop-preview-b/key'])
    assert.match((await shop.plan({ request: { secrets: { key } } })).denials.join(), /cannot use the secret/, key)
  assert.deepEqual(shop.leader().pushVariables('shop', true), { prefix: 'shop-preview', values: { mail: 'x' } })
  assert.deepEqual(shop.leader().pushVariables('shop', false), { prefix: 'shop', values: { mail: 'x' } })
})

test('a preview can generate a secret that an earlier preview of its name had', async (t) => {
  const shop = await start(t)
  const name = 'shop-preview-a/key'
  const withSecret = { request: { secrets: { key: name } }, generatedSecrets: [{ name, length: 32 }] }
  await shop.preview('a', withSecret)
  await shop.cluster.awaited(shop.leader().previews.remove('shop', 'a', 'ada'))
  await shop.pass(20)
  await shop.preview('a')
  assert.equal(shop.leader().secretValue(name), undefined)
  await shop.preview('a', withSecret)
  assert.equal(shop.leader().secretValue(name)?.length, 32)
})

test('only its record makes a project a preview', async (t) => {
  const shop = await start(t)
  await shop.deploy('shop-preview-old', { hosts: [{ host: 'old.example' }] })
  await assert.rejects(shop.preview('old'), /already has the name shop-preview-old/)
  await assert.rejects(shop.leader().previews.remove('shop', 'old', 'ada'), /has no preview old/)
  await shop.cluster.awaited(shop.leader().projects.remove('shop-preview-old', 'ada'))
  await shop.pass(10)
  await assert.rejects(shop.preview('old'), /already has the name/)
  await shop.deploy('blog', { service: 'shop-preview-a-db' })
  await shop.cluster.awaited(shop.leader().projects.remove('blog', 'ada'))
  await shop.pass(10)
  await assert.rejects(shop.preview('a', { service: 'shop-preview-a-db' }), /belongs to another project/)
  await shop.preview('a')
  await assert.rejects(shop.deploy('shop-preview-a'), /is a preview of shop/)
  await assert.rejects(shop.deploy('shop-preview'), /reserved for previews/)
  await assert.rejects(shop.deploy('shop', {}, 'a'), /must be deployed as the project shop-preview-a/)
  await shop.deploy('wiki-preview')
  await assert.rejects(shop.leader().previews.allow({ ...SETTINGS, project: 'wiki' }, 'ada'), /would share the secrets/)
})

test('a removal waits for the node with its data, whereas any other node does not hold up its name', async (t) => {
  const shop = await start(t)
  await shop.preview('a')
  await shop.cluster.killWorker('w1')
  await shop.cluster.killWorker('w2')
  await shop.leader().previews.remove('shop', 'a', 'ada')
  await shop.pass(60)
  assert.deepEqual(shop.traces('shop-preview-a'), ['files'])
  assert.match(shop.leader().previews.list()[0]?.problem ?? '', /^w1 is offline/)
  await assert.rejects(shop.preview('a'), { code: 'P2P_DEPLOY_BUSY' })
  await shop.cluster.startWorker('w1')
  // The node deletes real files, which takes no fixed simulated time.
  const waitsOnlyForW2 = (): boolean => shop.leader().previews.list()[0]?.problem?.startsWith('w2 is offline') === true
  for (let round = 0; round < 1_000 && !waitsOnlyForW2(); round++) await shop.pass(2)
  await shop.preview('a')
  await shop.cluster.startWorker('w2')
  await shop.pass(30)
  assert.deepEqual(shop.traces('shop-preview-a'), EVERYTHING)
})

test('after any deploys, removals and faults, exactly the remaining previews are left', async () => {
  const name = fc.constantFrom('a', 'a-b')
  const action = fc.oneof(
    fc.record({ deploy: name }),
    fc.record({ remove: name, afterMs: fc.constantFrom(0, 500, 6_000) }),
    fc.constantFrom('lose the leader' as const, 'toggle w2' as const),
  )
  await fc.assert(
    fc.asyncProperty(fc.array(action, { minLength: 4, maxLength: 9 }), async (actions) => {
      const shop = await start()
      const { cluster } = shop
      try {
        await shop.deploy('shop', { hosts: [{ host: 'shop.example' }] })
        await shop.deploy('shop-preview-a-c', { hosts: [{ host: 'c.example' }] })
        const live = new Set<string>()
        for (const step of actions) {
          if (step === 'lose the leader') await cluster.loseCoordinatorsPower()
          else if (step === 'toggle w2')
            await (cluster.workers.get('w2')?.agent ? cluster.killWorker('w2') : cluster.startWorker('w2'))
          else if ('deploy' in step) {
            await shop.pass(60)
            await shop.preview(step.deploy)
            live.add(step.deploy)
          } else if (live.delete(step.remove)) {
            await shop.leader().previews.remove('shop', step.remove, 'ada')
            await cluster.pass(step.afterMs)
          }
        }
        if (!cluster.workers.get('w2')?.agent) await cluster.startWorker('w2')
        await shop.pass(60)
        assert.deepEqual(
          shop
            .leader()
            .previews.list()
            .map((preview) => preview.name),
          [...live].sort(),
        )
        for (const each of ['a', 'a-b'])
          assert.deepEqual(shop.traces(`shop-preview-${each}`), live.has(each) ? EVERYTHING : [])
        for (const project of ['shop', 'shop-preview-a-c']) assert.deepEqual(shop.traces(project), EVERYTHING)
      } finally {
        await cluster.stop()
      }
    }),
    { numRuns: 8 },
  )
})

/** These affect only the container itself, or name files that the client packs. */
const CONFINED_KEYS =
  `image build command args cwd env files envSecret ports portVariables volumes volumeOptions hostname domainname init shmMb
  fileMounts readOnly tty openStdin labels groups capDrop sysctls extraHosts dns dnsSearch dnsOptions cpuShares cpuset memorySwapMb
  memoryReservationMb tmpfs ulimits healthTiming startRetries compose writableMounts`.split(/\s+/)

/** Values with which the other keys of a container would reach the node or production. */
const REACHING: Record<string, unknown[]> = {
  mounts: [{ '/host': '/var/lib' }],
  network: [{ name: 'shop' }, { name: 'shop-preview-a', segments: { other: { external: 'shop' } } }],
  publishOn: ['0.0.0.0'],
  portAddresses: [{ http: ['0.0.0.0'] }],
  privileged: [true],
  capAdd: [['SYS_ADMIN']],
  securityOptions: [['seccomp=unconfined']],
  deviceRules: [['b 8:* rwm']],
  runtime: ['other'],
  devices: [[{ source: '/dev/sda', target: '/dev/sda' }]],
  gpus: [[{ count: 1 }]],
  hostNamespaces: [['network']],
  engineSocket: [['/var/run/docker.sock']],
}

test('no key of a container lets a preview reach its node or production, even if an admin deploys it', async (t) => {
  assert.deepEqual([...CONFINED_KEYS, ...Object.keys(REACHING)].sort(), Object.keys(CONTAINER.shape).sort())
  const shop = await start(t)
  const denialsOf = async (keys: object): Promise<string[]> => {
    const container = { image: 'app', ...keys } as NonNullable<Manifest['container']>
    const privileges = privilegesOf(container)
    const read = Object.values(container.mounts ?? {})
    const granted = { net: true, childProcess: false, read, write: [], privileges }
    return (await shop.plan({ manifest: { kind: 'container', container, permissions: granted }, request: { granted } }))
      .denials
  }
  assert.deepEqual(await denialsOf({ network: { name: 'shop-preview-a' } }), [])
  for (const [key, values] of Object.entries(REACHING))
    for (const value of values) assert.match((await denialsOf({ [key]: value })).join(), /^a preview cannot/, key)
})

test("only a preview's services count as such for the wildcard certificate", async (t) => {
  const { leader, preview } = await start(t)
  await preview('new-cart')
  const services = ['shop-preview-new-cart-web', 'shop-preview-new-web', 'shop-web']
  assert.deepEqual(services.map(leader().isPreviewService), [true, false, false])
})

test('a preview keeps the record of its creator, whoever deploys it later', async (t) => {
  const { leader, preview } = await start(t)
  await leader().previews.reserve('shop', 'pushed', 'ada', 'git@forge.example:team/shop.git')
  for (const name of ['pushed', 'manual']) {
    await preview(name)
    await leader().previews.reserve('shop', name, 'ada', 'https://forge.example/team/other')
  }
  const creators = leader()
    .previews.list()
    .map(({ name, repository }) => [name, repository])
  assert.deepEqual(Object.fromEntries(creators), { pushed: 'forge.example/team/shop', manual: null })
})
