import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ApiDeployRequest, ApiProjectRequest } from '../../../src/api/types.ts'
import { ENGINE_LABEL } from '../../../src/base/cluster/member.ts'
import type { CliContext } from '../../../src/client/context.ts'
import { parseComposeProject } from '../../../src/project-file/compose/compose-file.ts'
import { projectServices } from '../../../src/project-file/compose/compose-services.ts'
import { deployOneByOne, planOneByOne } from '../../../src/cli/older-coordinators/compose-deploy.ts'
import { forOutdatedNodes, keysOfLaterReleases } from '../../../src/project-file/compose/outdated-nodes.ts'
import type { Session } from '../../../src/client/session/connect.ts'

const nodes = Object.entries({ oldest: '3.0.0', old: '3.1.0', upgraded: '3.2.0' }).map(([name, version]) => ({
  node_id: name,
  role: 'worker' as const,
  status: 'alive' as const,
  metadata: { version, labels: { [ENGINE_LABEL]: 'linux/amd64' } },
}))

function adapted(services: Record<string, object>, placement: Partial<Parameters<typeof forOutdatedNodes>[2]> = {}) {
  const all = Object.entries(services).map(([key, keys]) => [key, { image: 'a', networks: { default: null }, ...keys }])
  const project = parseComposeProject(JSON.stringify({ name: 'shop', services: Object.fromEntries(all) }), 'a.yaml')
  const translated = projectServices('a.yaml', { project, folder: '/shop', environment: {} }).services
  const where = { nodes, labels: { node: 'old' }, current: [], ...placement }
  return forOutdatedNodes(translated, project.services, where)?.services
}

test("drops Docker's defaults only if the project's node or coordinator runs a release before 3.2", () => {
  const web = { labels: { a: 'b' }, tty: true, restart: 'always', mem_reservation: '8388608', hostname: 'www' }
  const containerOn = (placement: object) => adapted({ web }, placement)?.[0]?.manifest.container
  const plain = { image: 'a', network: { name: 'shop', aliases: ['web', 'www'] } }
  assert.deepEqual(containerOn({}), { ...plain, hostname: 'www' })
  assert.deepEqual(containerOn({ labels: {}, current: ['oldest'] }), plain)
  assert.equal(containerOn({ labels: {} }), undefined)
  assert.equal(containerOn({ labels: {}, current: ['upgraded'] }), undefined)
  assert.equal(containerOn({ labels: { node: 'unknown' } }), undefined)
  assert.deepEqual(containerOn({ labels: { node: 'upgraded' }, hasOldCoordinator: true }), containerOn({}))
})

test('publishes all ports on one address, but never a port that is only exposed', () => {
  const ports = [{ target: 443, published: '443', host_ip: '0.0.0.0' }]
  const services = adapted({ web: { ports, expose: ['9000'] } }) ?? []
  const { manifest } = services[0] ?? assert.fail()
  assert.deepEqual([manifest.ports, manifest.container?.ports], [{ tcp443: 443 }, { tcp443: '443/tcp' }])
  assert.deepEqual([manifest.container?.publishOn, manifest.web?.port], ['0.0.0.0', 'tcp443'])
  assert.deepEqual(keysOfLaterReleases(services), [])
})

test('names the keys that an earlier coordinator cannot deploy', () => {
  const volume = (source: string) => [{ type: 'volume', source, target: '/data' }]
  const services = adapted({
    db: { volumes: volume('db'), healthcheck: { test: ['CMD', 'true'] }, pids_limit: -1, init: true },
    web: { volumes: volume('files'), ports: [{ target: 80, host_ip: '0.0.0.0' }, { target: 81 }] },
    worker: { volumes: volume('files'), read_only: true, network_mode: 'none' },
  })
  assert.deepEqual(
    keysOfLaterReleases(services ?? []).map((key) => key.replace('services.', '')),
    ['web.ports', 'web.volumes', 'worker.read_only', 'worker.volumes', 'worker.network_mode'],
  )
})

test('an earlier coordinator gets the changed services in order, on one node, each after its secret', async () => {
  const calls: string[] = []
  const sent: ApiDeployRequest[] = []
  const call = async (
    route: string,
    { params = {}, body }: { params?: Record<string, string>; body?: object } = {},
  ) => {
    const { service, name } = params
    if (route === 'GET /api/artifacts') return { artifacts: [] }
    if (route === 'GET /api/deployments') return { deployments: [] }
    if (route.endsWith('/plan')) {
      const refusals = [{ code: 'DEPENDENCY_UNKNOWN' }, { code: 'P2P_DEPLOY_SECRET_UNKNOWN' }]
      return { service, changes: [], nodes: [{ node_id: 'old', from: 1, to: 1 }], refusals }
    }
    if (body && 'mode' in body && body.mode === 'compare') return { is_unchanged: name === 'cache/env', version: 1 }
    calls.push(`${route.slice(0, 3)} ${service ?? name}`)
    if (service) sent.push(body as ApiDeployRequest)
    return { service, state: 'running', nodes: [], to_version: '0.0.0' }
  }
  const session = { call } as unknown as Session
  const services = ['db', 'cache', 'web'].map((service) => ({
    service,
    request: { artifact: service, volumes: { data: 'data' }, placement: { labels: { disk: 'ssd' } } },
    secret_values: [{ name: `${service}/env`, value: '{}' }],
  }))
  const body: ApiProjectRequest = { services, reason: 'new prices' }
  const plan = await planOneByOne(session, 'shop', body)
  assert.deepEqual([...calls, ...plan.services.flatMap(({ refusals }) => refusals)], [])
  const cli = { stderr: { write() {} }, output: { write() {} }, environment: {} } as unknown as CliContext
  assert.equal(await deployOneByOne(cli, session, body, plan, { detach: true, output: 'table' }), 0)
  assert.deepEqual(calls, ['PUT db/env', 'PUT db', 'PUT web/env', 'PUT web'])
  assert.deepEqual(JSON.parse(JSON.stringify(sent[1])), {
    artifact: 'web',
    placement: { labels: { disk: 'ssd', node: 'old' } },
    reason: 'new prices',
  })
})
