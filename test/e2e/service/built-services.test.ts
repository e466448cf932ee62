/* A TypeScript service whose packages a node installs, as a push needs. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { test } from 'node:test'
import { stringify } from 'yaml'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { makeHome, p2p, p2pRunner } from '../support/node-process.ts'

const serviceOf = (name: string, method: string, result: string, imports = ''): string => `${imports}
import { defineService, method } from 'p2p-core/service'
const ${method} = method({ description: 'x', public: true, handler: async (_, { service }) => ${result} })
export default defineService({ name: '${name}', version: '1.0.0', methods: { ${method} } })`

test('a built service is updated like any other, and cannot drop a method that is in use', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, { workers: {}, config: { rate_limit_enabled: false } })
  const run = p2pRunner({ cwd })
  await run('login', '--credential-file', cluster.operatorFile)

  const web = { path: 'web', command: 'sleep 100000', env: { PRICES: '{url:prices}' } }
  const services = { prices: { path: 'prices', build: true }, checkout: { path: 'checkout' }, web }
  await writeFolder(cwd, {
    'package/package.json': JSON.stringify({ name: 'tax', version: '1.0.0' }),
    'package/index.js': 'module.exports = 7',
    'shop/p2p.yaml': stringify({ name: 'shop', services }),
    'shop/web/README': '',
    'shop/checkout/main.ts': serviceOf('checkout', 'total', 'service.proxy.prices.quote()'),
    'shop/prices/package.json': JSON.stringify({ version: '1.0.0', dependencies: { tax: 'file:tax.tgz' } }),
    'shop/prices/.npmrc': 'offline=true\n',
  })
  execFileSync('tar', ['-czf', 'shop/prices/tax.tgz', 'package'], { cwd })

  async function deploy(method: string, price: number) {
    const source = serviceOf('prices', method, `${price} + tax`, "import tax from 'tax'")
    await writeFolder(join(cwd, 'shop'), { 'prices/main.ts': source })
    return p2p(['deploy', 'shop', '--healthy-for', '0s'], { cwd })
  }

  for (const price of [40, 50]) {
    const { code, stderr } = await deploy('quote', price)
    assert.equal(code, 0, stderr)
    assert.equal(JSON.parse(await run('call', 'shop-checkout/total')), price + 7)
  }

  const { code, stderr } = await deploy('estimate', 60)
  assert.equal(code, 1, stderr)
  assert.match(stderr, /quote: the method was removed/)
  assert.equal(JSON.parse(await run('call', 'shop-checkout/total')), 57)
})
