import { busyboxImage, NO_ENGINE, startEngine, type TestEngine } from '../support/engine.ts'
import assert from 'node:assert/strict'
import { after, before, describe, type TestContext, test } from 'node:test'
import { parseComposeProject } from '../../../src/project-file/compose/compose-file.ts'
import { projectServices } from '../../../src/project-file/compose/compose-services.ts'
import type { ServiceSpec } from '../../../src/runtime/index.ts'
import type { ContainerImage } from '../../../src/service/index.ts'
import { startContainerNode } from '../support/container-node.ts'
import { eventually } from '../support/node-process.ts'

const WAIT = 'trap exit TERM; sleep 1000 & wait'
const shell = (line: string) => ({ entrypoint: ['sh', '-c', line] })
const serving = (text: string) => shell(`echo ${text} >/tmp/index.html; httpd -h /tmp; ${WAIT}`)

describe('Compose services in an engine', { skip: NO_ENGINE }, () => {
  let engine: TestEngine
  let image: ContainerImage
  let nodes = 0
  before(async () => {
    engine = await startEngine()
    image = await busyboxImage()
  })
  after(() => engine.stop())

  /** Starts a node for the output of `docker compose config`. `node.exec` runs in the service `app`. */
  async function start(t: TestContext, services: Record<string, object>, rest = {}) {
    const node = await startContainerNode(t, engine.socketPath, `/run/nodes/node${++nodes}`)
    const all = Object.entries(services).map(([key, service]) => [
      key,
      { image: 'a', networks: { default: null }, ...shell(WAIT), ...service },
    ])
    const project = parseComposeProject(
      JSON.stringify({ name: 'shop', services: Object.fromEntries(all), ...rest }),
      'c.yaml',
    )
    const translated = projectServices('c.yaml', { project, folder: '/run/nodes', environment: {} }).services
    const specs = new Map(
      translated.map(({ key, name, manifest }) => [
        key,
        node.specOf(image, manifest, { name: key === 'app' ? key : name }),
      ]),
    )
    const specOf = (key: string): ServiceSpec => specs.get(key) ?? assert.fail(key)
    const output = async (line: string) => (await node.exec(line)).stdout?.trim()
    const shows = (line: string, expected: string) =>
      eventually(
        () => output(line).catch(String),
        (text) => text === expected,
      )
    return { ...node, specOf, output, shows, deploy: (key: string) => node.host.deploy(specOf(key)) }
  }

  test("applies limits, mounts and security settings, with Docker's defaults", async (t) => {
    const app = {
      read_only: true,
      tty: true,
      tmpfs: ['/tmp:size=1m'],
      ulimits: { nofile: { soft: 100, hard: 200 }, nproc: 4_096 },
      sysctls: { 'net.ipv4.ip_default_ttl': '41' },
      cap_drop: ['ALL'],
      cap_add: ['NET_ADMIN'],
      group_add: ['41'],
      extra_hosts: ['old=192.0.2.41', 'node=host-gateway'],
      dns_search: ['shop.example'],
      devices: ['/dev/zero:/dev/mine'],
    }
    const node = await start(t, { app })
    const spec = node.specOf('app')
    const ungranted = { ...spec, permissions: { ...spec.permissions, privileges: ['cap=NET_ADMIN'] } }
    await assert.rejects(node.host.deploy(ungranted), /not granted: device=\/dev\/zero/)
    await assert.rejects(node.exec('true', { spec: ungranted }), /device=\/dev\/zero/)
    await node.deploy('app')
    const probes = {
      'touch /file || echo refused': 'refused',
      'df -k /tmp | grep -o " 1024 " | head -n 1': '1024',
      'ulimit -Hn': '200',
      'cat /proc/sys/net/ipv4/ip_default_ttl': '41',
      'awk "/CapBnd|NoNewPrivs/ { print \\$2 }" /proc/1/status | xargs': '0000000000001000 0',
      'id -G | grep -ow 41': '41',
      'grep -cE "192.0.2.41.old|[0-9].node$" /etc/hosts': '2',
      'grep -o shop.example /etc/resolv.conf': 'shop.example',
      'test -c /dev/mine && echo device': 'device',
    }
    assert.deepEqual((await node.output(Object.keys(probes).join('\n')))?.split(/\s*\n\s*/), Object.values(probes))
  })

  test('keeps networks apart, and an address through a restart', async (t) => {
    const node = await start(
      t,
      {
        app: { networks: { default: null, back: null } },
        db: { ...serving('db'), networks: { back: null } },
        fixed: { ...serving('fixed'), networks: { lan: { ipv4_address: '10.99.0.9' } } },
      },
      { networks: { back: { internal: true }, lan: { ipam: { config: [{ subnet: '10.99.0.0/24' }] } } } },
    )
    for (const key of ['db', 'app', 'fixed']) await node.deploy(key)
    await node.shows('wget -qO- db', 'db')
    const address = await node.output('ping -c 1 db | grep -oE "([0-9]+\\.){3}[0-9]+" | head -n 1')
    const db = node.specOf('db')
    await node.host.deploy({ ...db, manifest: { ...db.manifest, update: { order: 'stop-first' } }, generation: 2 })
    await node.shows(`wget -qO- ${address}`, 'db')
    const inside = (service: string, line: string) =>
      engine.docker('exec', engine.docker('ps', '--quiet', '--filter', `name=shop-${service}`), 'sh', '-c', line)
    assert.equal(inside('fixed', 'hostname -i'), '10.99.0.9')
    assert.equal(inside('fixed', `nc -w 1 ${address} 80 -e true 2>/dev/null || echo unreachable`), 'unreachable')
    assert.equal(await node.output('ip route | grep -c default'), '1')
  })

  test("follows the service whose network it shares into that service's next container", async (t) => {
    const node = await start(t, {
      web: { ...serving('web'), deploy: { update_config: { order: 'stop-first' } } },
      app: { networks: {}, network_mode: 'service:web' },
    })
    await Promise.all([node.deploy('app'), node.deploy('web')])
    await node.shows('wget -qO- 127.0.0.1', 'web')
    await node.host.restart('shop-web')
    await node.shows('wget -qO- 127.0.0.1', 'web')
  })

  test('lets a service with a restart policy crash while it starts, but not for ever', async (t) => {
    const node = await start(t, { app: { restart: 'always', expose: ['80'] } })
    const spec = node.specOf('app')
    assert.equal(spec.manifest.container?.startRetries, 8)
    const crashing = (generation: number, line: string): Promise<void> => {
      const container = { ...spec.manifest.container, startRetries: 2, args: ['-c', line], volumes: { '/v': 'v' } }
      return node.host.deploy({ ...spec, generation, manifest: { ...spec.manifest, container } })
    }
    await crashing(1, `echo >>/v/starts; [ $(wc -l </v/starts) -gt 2 ] || exit 3; httpd; ${WAIT}`)
    assert.partialDeepStrictEqual(node.instances('app'), [{ state: 'running', restarts: 2, mayRetry: true }])
    await assert.rejects(crashing(2, 'echo >>/v/failures; exit 4'), /exited with code 4/)
    await node.shows('wc -l </v/failures', '3')
  })

  test('starts with an unused port, and counts a set-up container as complete', async (t) => {
    const node = await start(t, { app: { ...serving('app'), expose: ['81', '80'] }, setup: shell('true') })
    await node.deploy('app')
    await node.deploy('setup')
    const state = await eventually(
      async () => node.host.states().find(({ name }) => name === 'shop-setup'),
      (found) => found?.instances[0]?.isComplete === true,
    )
    assert.equal(state?.wanted, 0)
    await node.deploy('setup')
  })
})
