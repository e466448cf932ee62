/*
 * Runs generated projects with `docker compose up` and with `p2p deploy`, and compares what a probe sees in each container.
 * P2P_TEST_SEED selects another project.
 */
import { busyboxImage, NO_ENGINE, startEngine, type TestEngine } from '../support/engine.ts'
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, readFileSync, readlinkSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { gzipSync } from 'node:zlib'
import { startCluster } from '../support/cluster.ts'
import {
  generateServices,
  GRANTS,
  PROBE_IMAGE,
  probeImage,
  type Service,
  SERVICES,
  writeProject,
} from '../support/compose-projects.ts'
import { type Cleanup, eventually, makeHome, p2p, p2pRunner } from '../support/node-process.ts'
import { openFilesLimit } from '../../../src/runtime/index.ts'
import { SEED } from '../../support/seed.ts'

const SIDES = ['compose', 'p2p'] as const
/** A difference counts once the probes have reported it this often in a row, because a container may still be starting. */
const CONFIRMATIONS = 5

type Facts = Record<string, string>

interface Difference {
  key: string
  service: Service
  fact: string
  compose: string | undefined
  p2p: string | undefined
}

/** What each row of the guide's table of differences permits. A row that the guide does not have permits nothing. */
const DELIBERATE: Record<string, (difference: Difference) => boolean> = {
  'The hostname': ({ key, service, fact, p2p: name }) =>
    /^(hostname|variable HOSTNAME)$/.test(fact) &&
    !service['hostname'] &&
    name === `shop-${key === 'sidecar' ? 'db' : key}`,
  'Open files, without `ulimits`': ({ service, fact, p2p: limits = '' }) =>
    fact.startsWith('limit open files') &&
    !service['ulimits'] &&
    limits.includes(`${openFilesLimit().Soft} ${openFilesLimit().Hard}`),
  'Files outside volumes': ({ fact, p2p: files }) => fact === 'files /scratch' && files === '',
  'Secrets and configs': ({ fact, p2p: mode = 'ro' }) =>
    /^mount \/(run\/secrets|etc\/app\/(file|inline))/.test(fact) && mode.startsWith('ro'),
  'An alias in `links`': ({ key, fact, compose }) => fact === 'name linked' && key !== 'worker' && compose === '',
  'After a reboot': ({ service, fact, compose }) =>
    fact === 'running' && compose === undefined && !/always|unless-stopped/.test(String(service['restart'])),
}

function isDeliberate(difference: Difference): boolean {
  const guide = readFileSync(join(import.meta.dirname, '../../../docs/reference/compose.md'), 'utf8')
  const [table = ''] = /^## Differences from Compose$.*?^## /ms.exec(guide) ?? []
  return Object.entries(DELIBERATE).some(([row, permits]) => table.includes(`\n| ${row} |`) && permits(difference))
}

const docker = async (args: string[], cwd = '/'): Promise<string> =>
  (await promisify(execFile)('docker', args, { cwd })).stdout

/** Returns the running containers by side and service, such as `p2p app`. */
async function containers(): Promise<Map<string, string>> {
  const lines = await docker([
    'ps',
    '--filter=label=probe',
    '--filter=status=running',
    '--format={{.Label "probe"}}={{.ID}}',
  ])
  return new Map(Object.entries(parseFacts(lines)))
}

function parseFacts(lines: string): Facts {
  return Object.fromEntries([...lines.matchAll(/^(.*?)=(.*)$/gm)].map(([, name, value]) => [name, value]))
}

/** Runs the probe in every container. One that is not running has no facts. */
async function observe(): Promise<Map<string, Facts>> {
  const seen = new Map<string, Facts>()
  for (const [name, id] of await containers()) {
    const output = await docker(['exec', id, '/probe']).catch(() => '')
    const named = output.replaceAll(/=(\w+):\[\d+\]$/gm, (found, kind: string) =>
      found === `=${readlinkSync(`/proc/self/ns/${kind}`)}` ? '=host' : '=own',
    )
    if (output !== '') seen.set(name, parseFacts(named))
  }
  return seen
}

function differences(services: Record<string, Service>, seen: Map<string, Facts>): string[] {
  return Object.entries(services)
    .flatMap(([key, service]) => {
      const [theirs = {}, ours = {}] = SIDES.map((side) => seen.get(`${side} ${key}`))
      return Object.keys({ ...theirs, ...ours })
        .filter((fact) => theirs[fact] !== ours[fact])
        .map((fact) => ({ key, service, fact, compose: theirs[fact], p2p: ours[fact] }))
    })
    .filter((difference) => !isDeliberate(difference))
    .map(({ key, fact, compose, p2p: ours }) => `${key}: ${fact} is "${compose}" under Compose, but "${ours}" here`)
}

/** Waits until both sides agree, and then leaves a file named after the step in every folder. @returns what the probes saw */
async function compare(step: string, services: Record<string, Service>): Promise<Map<string, Facts>> {
  const count = SIDES.length * SERVICES.length
  let found: string[] = []
  let repeats = 0
  await eventually(
    async () => [...(await containers()).keys()],
    (names) => names.length === count,
  )
  const seen = await eventually(observe, (now) => {
    const before = found.join()
    found = differences(services, now)
    repeats = found.join() === before ? repeats + 1 : 1
    return now.size === count && (found.length === 0 || repeats >= CONFIRMATIONS)
  })
  assert.deepEqual(found, [], `After the ${step}, with P2P_TEST_SEED=${SEED}:\n${found.join('\n')}`)
  for (const [name, id] of await containers()) await docker(['exec', id, '/probe', `${step}-${name.split(' ')[1]}`])
  return seen
}

/** Serves two images that share their first layer, each in another compression. @returns the registry's address */
async function startRegistry(t: Cleanup): Promise<string> {
  const files = new Map<string, Buffer>()
  const stored = (type: string, content: Buffer) => {
    const digest = `sha256:${hash('sha256', content)}`
    files.set(digest, content)
    return { mediaType: `application/vnd.oci.image.${type}`, digest, size: content.length }
  }
  for (const level of [1, 2]) {
    const image = await busyboxImage({ Cmd: ['sleep', `100${level}`], StopSignal: 'SIGKILL' }, [
      { name: `own-${level}` },
    ])
    const manifest = {
      schemaVersion: 2,
      config: stored('config.v1+json', Buffer.from(image.config)),
      layers: image.layers.map((layer) => stored('layer.v1.tar+gzip', gzipSync(layer, { level }))),
    }
    const content = Buffer.from(JSON.stringify(manifest))
    stored('manifest.v1+json', content)
    files.set(String(level), content)
  }
  const server = createServer(({ url = '' }, response) => {
    const content = files.get(url.replace(/.*\//, '')) ?? Buffer.alloc(0)
    const headers = { 'content-type': 'application/vnd.oci.image.manifest.v1+json', 'content-length': content.length }
    response.writeHead(200, headers).end(content)
  })
  t.after(() => server.close())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return `127.0.0.1:${(server.address() as AddressInfo).port}`
}

test('p2p deploy with a current Docker', { skip: NO_ENGINE }, async (t) => {
  const engine: TestEngine = await startEngine('docker')
  const host = `unix://${engine.socketPath}`
  process.env['DOCKER_HOST'] = host
  // This /run belongs to the test.
  symlinkSync(engine.socketPath, '/run/docker.sock')
  await engine.load(await probeImage(), PROBE_IMAGE)
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, {
    workers: {},
    config: { container_engine: host, rate_limit_enabled: false },
  })
  let node = cluster.coordinator
  const run = p2pRunner({ cwd, includesStderr: true })
  await run('login', '--credential-file', cluster.operatorFile)
  const compose = (...args: string[]) => docker(['compose', ...args], join(cwd, 'compose'))
  const deploy = async (services: Record<string, Service>): Promise<void> => {
    for (const side of SIDES) writeProject(join(cwd, side), side, services)
    await Promise.all([
      compose('up', '--detach', '--build'),
      run('deploy', 'p2p/compose.yaml', '--grant', GRANTS, '--healthy-for', '1s', '--deadline', '10m'),
    ])
  }
  const first = generateServices(SEED, 1)
  const second = generateServices(SEED, 2)

  await t.test(
    'a container sees the same as under Compose after a start, an update, a restart and a reboot',
    async () => {
      for (const side of SIDES) engine.docker('network', 'create', `${side}-outside`)
      await deploy(first)
      const seen = await compare('start', first)
      // Two probes that see nothing would agree too.
      assert.partialDeepStrictEqual(seen.get('p2p worker'), {
        'name app': 'app',
        'name store': 'db',
        'content /built': '1 sesame',
        'files /private': 'crashed',
        'variable FROM_IMAGE': first.worker['env_file'] ? 'replaced' : 'kept',
        'namespace pid': 'own',
        'mount /part': 'rw ',
      })
      assert.partialDeepStrictEqual(seen.get('p2p agent'), { 'namespace net': 'host', 'namespace pid': 'host' })
      assert.match(seen.get('p2p agent')?.['socket'] ?? '', /^socket/)

      await deploy(second)
      await compare('update', second)

      await Promise.all([compose('restart'), run('restart', 'shop')])
      await compare('restart', second)

      await node.stop()
      await engine.stop()
      await engine.start()
      node = cluster.launch('coordinator-1')
      await node.ready()
      const running = await eventually(containers, (all) => SERVICES.every((key) => all.has(`p2p ${key}`)))
      const states = new Map([...running.keys()].map((name) => [name, { running: 'yes' }]))
      assert.deepEqual(differences(second, states), [])
      await compose('start')
      await compare('reboot', second)
    },
  )

  await t.test('fails for a service that keeps crashing, and then warns about its half-made volume', async () => {
    const db = { image: PROBE_IMAGE, entrypoint: ['false'], restart: 'on-failure:2', volumes: ['/data'], expose: [80] }
    mkdirSync(join(cwd, 'broken'))
    writeFileSync(join(cwd, 'broken/compose.yaml'), JSON.stringify({ services: { db } }))
    const args = ['broken/compose.yaml', '--grant', 'net']
    const { code, stdout, stderr } = await p2p(['deploy', ...args], { cwd })
    assert.equal(code, 1)
    assert.match(stdout + stderr, /Exited 3 times/)
    assert.match((await p2p(['plan', ...args], { cwd })).stdout, /first start of broken-db failed.*partly initialised/)
  })

  await t.test('does not miss the instance of a set-up container that has finished', async () => {
    mkdirSync(join(cwd, 'once'))
    const setup = { image: PROBE_IMAGE, entrypoint: ['true'] }
    writeFileSync(join(cwd, 'once/compose.yaml'), JSON.stringify({ services: { setup } }))
    await run('deploy', 'once/compose.yaml', '--grant', 'net', '--healthy-for', '1s')
    await eventually(
      async () => JSON.parse(await p2pRunner({ cwd })('call', 'metrics_dashboard/get_cluster_services')),
      ({ services }: { services: { name: string; wanted: number }[] }) =>
        services.some(({ name, wanted }) => name === 'once-setup' && wanted === 0),
    )
  })

  await t.test('deploys a pulled image whose layer Docker has only in another compression', async () => {
    const registry = await startRegistry(t)
    for (const tag of [1, 2]) await docker(['pull', `${registry}/pulled:${tag}`])
    assert.match(
      await run('deploy', '--image', `${registry}/pulled:2`, '--grant', 'net', '--healthy-for', '1s'),
      /2 layers, 1 new/,
    )
  })

  await node.stop()
  await engine.stop()
})
