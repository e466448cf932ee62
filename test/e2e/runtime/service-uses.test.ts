import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createTestAuthority } from '../../unit/transport/certificates.ts'
import { startUseNode } from '../../unit/gateway/uses/use-node.ts'
import { type ServiceNode, startServices } from '../support/service-node.ts'

const NET = { permissions: { net: true } }
const USES = { uses: { db: 'db:sql' }, ...NET }

const TREE = {
  'later/db/manifest.json': JSON.stringify({
    name: 'db',
    exec: { command: 'node', args: ['main.mjs', '{port}'] },
    ports: { sql: 0 },
    ...NET,
  }),
  'later/db/main.mjs': `
    import { createServer } from 'node:net'
    createServer((socket) => socket.on('error', () => {}).end('row')).listen(Number(process.argv[2]), '127.0.0.1')`,
  'later/app/manifest.json': JSON.stringify({
    name: 'app',
    exec: {
      command: 'node',
      args: ['main.mjs', '{uses:db.host}', '{uses:db.port}'],
      files: { url: '{secret:url}' },
      env: { FILE: '{file:url}' },
    },
    ...USES,
  }),
  'later/app/main.mjs': `
    import { readFileSync } from 'node:fs'
    import { connect } from 'node:net'
    const [host, port] = process.argv.slice(2)
    const all = [host + ':' + port, process.env.ADDRESS, readFileSync(process.env.FILE, 'utf8').split('@')[1]]
    connect(Number(port), host).on('data', (row) => console.log('got ' + row + ' at ' + new Set(all).size + ' address'))
    setInterval(() => {}, 1000)`,
  'later/app/migrate.mjs': `
    import { connect } from 'node:net'
    connect(Number(process.argv[2]), '127.0.0.1').on('data', (row) => console.log('migrated ' + row))`,
  'later/typed/manifest.json': JSON.stringify({ name: 'typed', env: { PORT: '{uses:db.port}' }, ...USES }),
  'later/typed/main.ts': `
    import { once } from 'node:events'
    import { connect } from 'node:net'
    import { defineService, method } from 'p2p-core/service'
    const read = async () => String(await once(connect(Number(process.env.PORT), '127.0.0.1'), 'data'))
    export default defineService({ name: 'typed', version: '1.0.0', methods: { read: method({ description: 'Reads a row', public: true, handler: read }) } })`,
}

test('programs, release commands and TypeScript services reach a port on another node, also across its restart', async (t) => {
  const authority = await createTestAuthority()
  const shared = { addresses: new Map<string, string>(), permits: [{ target: 'db:sql', from: ['a'], to: ['b'] }] }
  const start = async (nodeId: string): Promise<ServiceNode> => {
    const { tunnels, membership, stop } = await startUseNode(authority, nodeId, {
      ...shared,
      services: () => node.manager.host,
    })
    membership.set('b', 'worker')
    const node: ServiceNode = await startServices(t, TREE, { uses: tunnels })
    t.after(stop)
    return node
  }
  const a = await start('a')
  const b = await start('b')
  const logged = (text: string): Promise<void> => a.until(() => a.log.some(({ message }) => message === text))
  const app = a.spec('later/app', {
    name: 'app',
    env: { ADDRESS: '{uses:db}' },
    secrets: { url: 'pg://ada:pw@{uses:db}' },
  })

  // The app connects before the database exists.
  await a.manager.host.deploy(app)
  await b.manager.host.deploy(b.spec('later/db'))
  await logged('got row at 1 address')

  const release = {
    command: 'sh',
    args: ['-c', 'node migrate.mjs {uses:db.port}'],
    isRelease: true,
    takeOutput: () => {},
  }
  await a.manager.host.runCommand('app', { ...release, signal: t.signal }, app)
  await logged('migrated row')

  await a.manager.host.deploy(a.spec('later/typed'))
  await b.manager.host.stop('db')
  const reading = a.call('typed/read')
  await b.manager.host.start('db')
  assert.equal(await reading, 'row')
})
