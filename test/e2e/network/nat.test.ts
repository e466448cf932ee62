import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { get } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import type { ApiClusterNode } from '../../../src/api/types.ts'
import { isLeftOut } from '../support/left-out.ts'
import { makeNetwork, type TestMachine } from '../support/namespaces.ts'
import { eventually, makeHome, p2p, p2pRunner, startNode } from '../support/node-process.ts'

const SHOP = `
import { readFileSync, writeFileSync } from 'node:fs'
import { defineService, method, z } from 'p2p-core/service'
const open = { description: 'For the test', public: true }
const heard: unknown[] = []
export default defineService({
  name: 'NAME', version: '1.0.0', description: 'For the test',
  initialize({ events }) { events.subscribe('NAME.news', (data) => void heard.push(data)) },
  fetch: () => new Response('NAME '.repeat(100_000)),
  methods: {
    heard: method({ ...open, handler: () => heard }),
    save: method({ ...open, handler: (_, { service }) => writeFileSync(service.dataDirectory + '/file', 'x'.repeat(3e6)) }),
    size: method({ ...open, handler: (_, { service }) => readFileSync(service.dataDirectory + '/file').length }),
    tell: method({ ...open, params: z.object({ to: z.string() }), handler({ to }, { service }) {
      service.events.publish(to + '.news', 'from NAME')
      return service.proxy[to].heard()
    } }),
  },
})`

function run(machine: TestMachine, command: string): void {
  execFileSync('ip', ['netns', 'exec', machine.name, 'sh', '-ec', command])
}

/** Makes `router` masquerade for `inside`, which has no other route. */
function putBehindNat(router: TestMachine, inside: TestMachine): void {
  const table =
    'table ip nat { chain out { type nat hook postrouting priority 100; ip daddr 10.77.1.0/24 masquerade; }; }'
  run(router, `sysctl -qw net.ipv4.ip_forward=1; ip route add blackhole default; nft '${table}'`)
  run(inside, `ip route add default via ${router.addresses[1]}`)
  router.filter('iifname eth0 ip protocol tcp drop')
}

function siteAt({ controlAddress }: TestMachine): Promise<string> {
  return new Promise((resolve) => {
    get({ host: controlAddress, port: 8080, headers: { host: 'shop.example' } }, (response) =>
      resolve(text(response)),
    ).on('error', (error) => resolve(error.message))
  })
}

test('workers behind two NATs are full members, and stop using the relay once a direct path works', {
  skip: isLeftOut('network namespaces') && 'no network namespaces here',
}, async (t) => {
  const [cloud, homeRouter, home, officeRouter, office] = makeNetwork(
    t,
    [
      { eth0: '10.77.1.2/24' },
      { eth0: '10.77.1.11/24', eth1: '10.88.1.1/24' },
      { eth0: '10.88.1.2/24' },
      { eth0: '10.77.1.12/24', eth1: '10.88.2.1/24' },
      { eth0: '10.88.2.2/24' },
    ],
    { hasRouter: false },
  )
  assert.ok(cloud && homeRouter && home && officeRouter && office)
  putBehindNat(homeRouter, home)
  putBehindNat(officeRouter, office)
  const files = makeHome(t)
  const where = { cwd: files.directory, prefix: cloud.prefix }
  const ask = p2pRunner(where)
  await startNode(t, files.config('cloud', { port: 8001, coordinator_mode: true }), { prefix: cloud.prefix }).ready()
  await ask('login')
  for (const [nodeId, machine, service] of [
    ['office', office, 'shop'],
    ['home', home, 'till'],
  ] as const) {
    const { token } = JSON.parse(await ask('token', 'create', '-o', 'json')) as { token: string }
    const config = makeHome(t).config(nodeId, {
      port: 8002,
      labels: { shop: 'yes', [service]: 'yes' },
      coordinator_addresses: [`${cloud.address}:8001`],
    })
    await startNode(t, config, { prefix: machine.prefix, env: { P2P_JOIN_TOKEN: token } }).ready()
    const folder = join(files.directory, service)
    mkdirSync(folder)
    writeFileSync(join(folder, 'manifest.json'), JSON.stringify({ name: service, version: '1.0.0' }))
    writeFileSync(join(folder, 'main.ts'), SHOP.replaceAll('NAME', service))
    await ask('deploy', folder, '--label', `${service}=yes`)
  }
  const pathsOf = async (nodeId: string) =>
    (JSON.parse(await ask('nodes', '-o', 'json')) as ApiClusterNode[]).find((node) => node.node_id === nodeId)?.paths

  await t.test('calls and events cross the relay', async () => {
    await eventually(
      () => p2p(['call', 'till/tell', 'to=shop'], where),
      ({ stdout }) => stdout.includes('from till'),
    )
  })

  await t.test('nodes, why and ping report the paths', async () => {
    await eventually(
      () => ask('nodes'),
      (table) => /inbound only from home, office.*relayed to office via cloud/s.test(table),
    )
    await eventually(
      () => ask('why', 'office'),
      (answer) => /one direction only: cloud cannot dial it.*between office and home is relayed via cloud/.test(answer),
    )
    assert.match(await ask('ping', 'home'), /One direction only: cloud uses the connection that home opened/)
  })

  await t.test('gateways in the cloud and behind NAT serve a site that runs behind NAT', async () => {
    for (const nodeId of ['cloud', 'home'])
      await ask('gateways', 'add', nodeId, '--http-port', '8080', '--https-port', '8443')
    await ask('hosts', 'set', 'shop.example', '--service', 'shop')
    for (const gateway of [cloud, home]) {
      await eventually(
        () => siteAt(gateway),
        (body) => body === 'shop '.repeat(100_000),
      )
    }
  })

  await t.test('a service moves with its data', async () => {
    await ask('call', 'shop/save')
    await ask('move', 'shop', 'home')
    assert.match(await ask('call', 'shop/size', '--node', 'home'), /3000000/)
  })

  await t.test('ping recognises a route that drops large packets', async () => {
    const noIcmp = 'table ip quiet { chain out { type filter hook output priority 0; ip protocol icmp drop; }; }'
    run(homeRouter, `nft '${noIcmp}'; ip route add 10.88.2.0/24 via ${officeRouter.address} mtu lock 900`)
    run(officeRouter, `ip route add 10.88.1.0/24 via ${homeRouter.address}`)
    assert.match(await ask('ping', 'office', '--from', 'home'), /relayed via cloud.*suggests an MTU problem/s)
  })

  await t.test('the channel leaves the relay', async () => {
    run(homeRouter, `ip route replace 10.88.2.0/24 via ${officeRouter.address}`)
    await eventually(
      () => ask('ping', 'office', '--from', 'home'),
      (output) => output.includes('(direct, 10.88.2.2:') && !output.includes('MTU'),
    )
    await eventually(
      () => pathsOf('home'),
      (paths) => paths === undefined,
    )
  })
})
