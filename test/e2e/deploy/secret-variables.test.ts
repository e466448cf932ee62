/* Turns variables of a real app into secrets, and searches the response of every route that reads for their values. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { signIn } from '../support/node-api.ts'
import { makeHome, p2pRunner } from '../support/node-process.ts'
import { answer, KEPT_ALIVE, type Request, requestsFor, ROUTES } from '../support/route-walk.ts'

const NUMBERS = [1, 2, 3, 4, 5, 6, 7]
const PLANS = NUMBERS.flatMap((number): Request[] => [
  ['GET', `/api/projects/shop/undo?revision=${number}`],
  ['GET', `/api/projects/shop/rollback?revision=${number}`],
  ['GET', `/api/deployments/shop-web/rollback?generation=${number}`],
])
const READS = ROUTES.filter(({ key }) => key.startsWith('GET ')).flatMap(({ key }) => requestsFor(key, 'shop'))

function projectFile(keys: string): string {
  return `name: shop\nservices:\n  web: { path: ., command: sleep 3600, healthy-for: 0s, ${keys} }\n`
}

test('no route shows the value of a variable that has become a secret', async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  const cluster = await startCluster(t, home, { workers: {}, config: { rate_limit_enabled: false } })
  const run = p2pRunner({ cwd, includesStderr: true })
  const runWithInput = (input: string, ...args: string[]) => p2pRunner({ cwd, includesStderr: true, input })(...args)
  await run('login', '--credential-file', cluster.operatorFile)
  const api = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }
  t.after(() => KEPT_ALIVE.destroy())

  const deploy = async (keys: string): Promise<string> => {
    await writeFolder(join(cwd, 'shop'), { 'p2p.yaml': projectFile(keys), README: '' })
    return run('deploy', 'shop')
  }
  const routesWithValue = async (): Promise<string[]> => {
    const found: string[] = []
    for (const request of [...READS, ...PLANS])
      if ((await answer(api, request)).includes('plum-')) found.push(request[1])
    return found
  }

  await deploy('env: { MAIL: plum-1, SMS: plum-2, VERSION: one }')
  await run('env', 'set', 'shop', 'PAYMENTS=plum-3')
  await run('env', 'set', 'shop', 'PAYMENTS=plum-4')
  assert.ok((await routesWithValue()).length >= 4, 'the search finds plain values')

  await runWithInput('plum-1', 'secrets', 'set', 'shop/mail')
  await runWithInput('plum-5', 'secrets', 'set', 'shop/sms')
  const printed = [
    await runWithInput('plum-4', 'env', 'set', 'shop', '--secret', 'PAYMENTS'),
    await deploy('env: { SMS: "{secret:sms}", VERSION: two }, secrets: { MAIL: mail, sms: sms }'),
  ]
  assert.deepEqual(await routesWithValue(), [])

  printed.push(await run('rollback', 'shop', '1', '--yes'))
  const seen = await run('exec', 'shop-web', '--', 'printenv', 'VERSION', 'MAIL', 'SMS', 'PAYMENTS')
  assert.equal(seen, 'one\nplum-1\nplum-5\nplum-4\n')
  assert.deepEqual(await routesWithValue(), [])

  printed.push(await run('history', 'shop-web', '-o', 'json'), await run('env', 'list', 'shop'))
  assert.doesNotMatch(printed.join('\n'), /plum-/)
})
