import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { factsOf } from '../../../../src/bundles/store/artifact-facts.ts'
import { engineRefusals, withEngineLabel } from '../../../../src/deploy/coordinator/container-checks.ts'
import { abandonedVolumes } from '../../../../src/deploy/coordinator/volume-checks.ts'
import type { LocalImage } from '../../../../src/builds/packing/pack-container.ts'
import { packBundle } from '../../../../src/builds/packing/pack-bundle.ts'
import { nextDeployment } from '../../../../src/deploy/coordinator/next-deployment.ts'
import { place } from '../../../../src/deploy/plan/place.ts'
import type { PlanNode } from '../../../../src/deploy/plan/plan-node.ts'
import { deployment as fixtureDeployment } from '../../deploy/plan/fixture.ts'
import { folderWith, imageWith } from '../../bundles/image/support.ts'

const DOCKERFILE = { Dockerfile: 'FROM scratch' }

async function packed(t: TestContext, files: Record<string, string>, config = {}, image: Partial<LocalImage> = {}) {
  const folder = folderWith(t, files)
  const imageOf = async () => ({ ...imageWith(config), ...image })
  return (await packBundle(folder, `${folder}.bundle`, { imageOf })).manifest
}

const described = (manifest: object) => ({ 'manifest.json': JSON.stringify(manifest) })

test('prefers a Dockerfile to a page, but not to a service or an explicit manifest', async (t) => {
  const kindOf = async (files: Record<string, string>) =>
    (await packed(t, { ...DOCKERFILE, 'index.html': '', ...files })).kind
  assert.equal(await kindOf({}), 'container')
  assert.equal(await kindOf(described({ container: false })), 'process')
  assert.equal(await kindOf(described({ web: { files: '.' } })), 'process')
  assert.equal(await kindOf(described({ exec: { command: 'true' } })), 'exec')
  assert.equal(await kindOf({ ...described({ version: '1.0.0' }), 'main.ts': 'export default 1' }), 'process')
})

test("assumes no port for a container in the node's or another container's network", async (t) => {
  const permissions = { net: true, privileges: ['hostNetwork'] }
  for (const container of [{ hostNamespaces: ['network'] }, { network: { name: 'shop', sharedWith: 'db' } }]) {
    const { manifest } = await packed(t, { ...DOCKERFILE, ...described({ permissions, container }) })
    assert.equal(manifest.ports, undefined)
  }
})

test('takes the port, volumes and health check from the image, and packs no source files', async (t) => {
  const { manifest, files } = await packed(
    t,
    { ...DOCKERFILE, 'package.json': '{}' },
    {
      ExposedPorts: { '80/tcp': {}, '53/udp': {} },
      Volumes: { '/var/lib/shop/': {}, '/var-lib/shop': {} },
      Healthcheck: { Test: ['CMD-SHELL', 'test -f ${file}'], Interval: 2e9 },
    },
  )
  assert.deepEqual(
    [manifest.ports, manifest.web, manifest.container?.ports],
    [{ http: 0 }, { port: 'http' }, { http: 80 }],
  )
  assert.equal(manifest.container?.volumes?.['/var/lib/shop'], 'var-lib-shop')
  assert.equal(new Set(Object.values(manifest.container?.volumes ?? {})).size, 2)
  assert.partialDeepStrictEqual(manifest.health, { args: ['-c', 'test -f ${brace}file}'], intervalMs: 2_000 })
  assert.deepEqual(files, [])
})

test('requires --port if the image exposes several ports, and gives a job no port', async (t) => {
  const config = { ExposedPorts: { '80/tcp': {}, '443/tcp': {} } }
  await assert.rejects(packed(t, DOCKERFILE, config), /exposes 80, 443\. Specify it with --port/)
  assert.deepEqual((await packed(t, DOCKERFILE, config, { port: 443 })).manifest.container?.ports, { http: 443 })
  assert.equal((await packed(t, DOCKERFILE, config, { isJob: true })).manifest.ports, undefined)
})

test('packs only the mounted files, and omits build arguments', async (t) => {
  const container = { build: { args: { TOKEN: 'open-sesame' } }, mounts: { '/etc/app': './conf/' } }
  const bundle = await packed(t, { ...described({ container }), 'conf/a': '1', other: '2' })
  assert.deepEqual(
    bundle.files.map(({ path }) => path),
    ['conf/a'],
  )
  assert.doesNotMatch(JSON.stringify(bundle), /open-sesame/)
})

test('includes and excludes single files in a mounted folder', async (t) => {
  const onDisk = { 'conf/a': '1', 'conf/.env': '2', 'conf/private': '3', other: '4' }
  const selected = async (mounts: Record<string, string>, files?: string[]) => {
    const root = folderWith(t, { ...described({ container: { mounts }, files }), ...onDisk })
    const { manifest, leftOut } = await packBundle(root, `${root}.bundle`, { imageOf: async () => imageWith({}) })
    return [manifest.files.map(({ path }) => path).join(' '), leftOut?.join(' ')]
  }
  const folder = { '/c': 'conf' }
  assert.deepEqual(await selected(folder), ['conf/a conf/private', 'conf/.env'])
  assert.deepEqual(await selected(folder, ['!conf/private']), ['conf/a', 'conf/.env'])
  const everything = ['conf/.env conf/a conf/private', '']
  assert.deepEqual(await selected(folder, ['.', 'conf/.env', 'other']), everything)
  assert.deepEqual(await selected({ ...folder, '/c/.env': 'conf/.env' }), everything)
})

test('rejects mounts that are missing, outside the folder or not permitted', async (t) => {
  const mounting = (source: string) =>
    packed(t, described({ container: { mounts: { '/a': source } }, permissions: { read: ['/srv'] } }))
  await assert.rejects(mounting('absent'), /missing or empty/)
  await assert.rejects(mounting('../up'), /outside the service's folder/)
  await assert.rejects(mounting('/srv/../etc'), /requires "permissions"/)
  await mounting('/srv/prices')
})

test("requires the image's engine, and reports a volume that a new image no longer uses", async (t) => {
  const stored = { digest: '', sizeBytes: 1, storedAtMs: 0, signed: { statement: '', signature: '', chain: '' } }
  const withVolume = async (path: string) => factsOf(await packed(t, DOCKERFILE, { Volumes: { [path]: {} } }), stored)
  const before = await withVolume('/db/data')
  const next = await withVolume('/db')
  const described = ({ manifest }: typeof before) => ({ deployment: fixtureDeployment(), manifest })
  assert.match(
    abandonedVolumes(described(before), described(next), []).join(),
    /volume db-data, which is now mounted at \/db\/data/,
  )
  assert.equal(before.manifest.startTimeoutMs, 120_000)
  assert.deepEqual(abandonedVolumes(described(before), described(before), []), [])
  const placement = withEngineLabel({ labels: { disk: 'ssd' } }, undefined, before)
  assert.deepEqual(placement.labels, { disk: 'ssd', engine: 'linux/amd64' })
  assert.deepEqual(withEngineLabel(placement, before, undefined).labels, { disk: 'ssd' })
  assert.match(engineRefusals({ labels: { engine: 'linux/arm64' } }, next).join(), /--platform linux\/arm64/)
})

test('explains that a node has no engine, or one for another platform', () => {
  const node = (nodeId: string, labels: Record<string, string>): PlanNode => ({
    nodeId,
    labels,
    role: 'worker',
    capacity: { cpus: 1, memoryBytes: 2 ** 30 },
    status: 'alive',
    awayForMs: 0,
    isDraining: false,
  })
  const request = { service: 'shop', placement: { labels: { engine: 'linux/amd64' } } }
  const deployment = nextDeployment({
    request,
    base: undefined,
    generation: 1,
    artifact: '',
    version: '0.0.0',
    ports: [],
    isSingleton: false,
    secretVersions: {},
    by: 'ada',
    atMs: 0,
  })
  const nodes = [node('plain', {}), node('pi', { engine: 'linux/arm64' })]
  const { services } = place({ deployments: [{ ...deployment, requires: ['containers'] }], nodes, placed: [] })
  const problems = services[0]?.problems.join(' ') ?? ''
  assert.match(problems, /plain has no container engine.*set container_engine/)
  assert.match(problems, /pi has an engine for linux\/arm64.*--platform linux\/arm64/)
})

test('keeps a deployed site a site although it has a Dockerfile, unless it cannot run otherwise', async (t) => {
  const pack = (files: Record<string, string>) => {
    const folder = folderWith(t, { ...DOCKERFILE, ...files })
    return packBundle(folder, `${folder}.bundle`, {
      imageOf: async () => imageWith({}),
      staysProcess: async () => true,
    })
  }
  const site = await pack({ 'index.html': '' })
  assert.equal(site.runs, 'files')
  assert.match(site.notes?.join() ?? '', /Ignoring the Dockerfile.*"container": \{\}/)
  assert.equal((await pack({ 'index.html': '', ...described({ container: {} }) })).manifest.kind, 'container')
  assert.equal((await pack({})).manifest.kind, 'container')
})
