import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { isLeftOut } from '../support/left-out.ts'
import { makeNetwork } from '../support/namespaces.ts'
import { eventually, makeHome, p2p, startNode } from '../support/node-process.ts'

interface MemberRow {
  node_id: string
  status: string
  addresses: string[]
  services: Record<string, unknown>
}

/** Returns a service with so many methods that `last` does not fit in the member record. */
function crowd(name: string): string {
  const many = Array.from({ length: 100 }, (_, i) => `list_orders_of_a_customer_by_their_number_${i}: hello,`)
  return `import { defineService, method } from 'p2p-core/service'
const hello = method({ description: 'Says who it is', public: true, handler: () => '${name}' })
export default defineService({ name: '${name}', version: '1.0.0', description: 'Crowded', methods: { ${many.join('\n')} last: hello } })
`
}

test('peers see a node with 70 addresses and 12 services of 101 methods, and find every method', {
  skip: isLeftOut('network namespaces') && 'no network namespaces here',
}, async (t) => {
  const [host, other] = makeNetwork(t, [{ eth0: '10.77.1.2/24' }, { eth0: '10.77.1.3/24' }], { hasRouter: false })
  assert.ok(host && other)
  for (let i = 10; i < 79; i++) host.addAddress('eth0', `10.77.1.${i}/24`)
  const home = makeHome(t)
  const services = join(home.directory, 'crowd')
  const names = Array.from({ length: 12 }, (_, i) => `crowd${i}`)
  for (const name of names) {
    mkdirSync(join(services, name), { recursive: true })
    writeFileSync(join(services, name, 'manifest.json'), '{"kind":"inline"}')
    writeFileSync(join(services, name, 'main.ts'), crowd(name))
  }
  const coordinator = startNode(t, home.config('coordinator-1', { port: 8001, coordinator_mode: true }), {
    prefix: other.prefix,
  })
  await coordinator.ready()
  const run = { cwd: home.directory, prefix: other.prefix }
  const login = await p2p(['login'], run)
  assert.equal(login.code, 0, login.stderr)
  const created = await p2p(['token', 'create', '--output', 'json'], run)
  assert.equal(created.code, 0, created.stderr)
  const crowded = startNode(
    t,
    makeHome(t).config('worker-1', {
      port: 8002,
      challenge_port: 8802,
      coordinator_addresses: ['10.77.1.3:8001'],
      services_directory: services,
    }),
    { prefix: host.prefix, env: { P2P_JOIN_TOKEN: (JSON.parse(created.stdout) as { token: string }).token } },
  )
  await crowded.ready()
  // The worker's first record may be older than its services.
  const members = await eventually(
    async () => JSON.parse((await p2p(['nodes', '--output', 'json'], run)).stdout) as MemberRow[],
    (rows) =>
      rows.some(
        (row) => row.node_id === 'worker-1' && row.status === 'alive' && names.every((name) => name in row.services),
      ),
  )
  assert.equal(members.find(({ node_id }) => node_id === 'worker-1')?.addresses.length, 64)
  await Promise.all(
    names.map(async (name) => {
      const call = await p2p(['call', `${name}/last`, '--output', 'json'], run)
      assert.equal(call.code, 0, call.stderr)
      assert.equal(JSON.parse(call.stdout), name)
    }),
  )
  await eventually(
    async () => crowded.output(),
    (text) => text.includes('Too many methods to fit'),
  )
  assert.match(crowded.output(), /This machine has 70 addresses/)
  assert.equal(await crowded.stop(), 0)
})
