/* A short history on a real cluster. `test/unit/telemetry/metrics/service-states.test.ts` tries many more against the coordinator alone. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { chromium, type Page } from 'playwright-core'
import type { ClusterService } from '../../../src/api/types.ts'
import { fc } from '../../support/fast-check.ts'
import { IS_EXPLORING, SEED } from '../../support/seed.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { BROWSER_FLAGS, chromiumPath } from '../support/browser.ts'
import { startCluster } from '../support/cluster.ts'
import { isLeftOut } from '../support/left-out.ts'
import { callMethod, getJson, signIn } from '../support/node-api.ts'
import { eventually, makeHome, p2p, p2pRunner } from '../support/node-process.ts'

const COORDINATOR = 'coordinator-1'
const WORKER = 'worker-1'
const LONG_NAME = 'ledger-of-orders-and-refunds'
/** If set, the stopped and the lost service are photographed into this folder. */
const SCREENSHOTS = process.env['P2P_TEST_SCREENSHOTS']

const filesOf = (folder: string, name: string) => ({
  [`${folder}/manifest.json`]: JSON.stringify({ name, version: '1.0.0' }),
  [`${folder}/main.js`]: `import { defineService, method, z } from 'p2p-core/service'
const open = (handler) => method({ description: 'Tests', public: true, requiredRole: 'viewer', params: z.strictObject({}), handler })
export default defineService({
  name: '${name}',
  version: '1.0.0',
  description: 'Answers',
  methods: { get: open(() => 1), exit: open(() => void setTimeout(() => process.exit(1))) },
})`,
})

interface Instance {
  service: string
  node: string
  state: 'healthy' | 'stopped' | 'lost'
  restarts: number
}

const instance = (service: string, node: string): Instance => ({ service, node, state: 'healthy', restarts: 0 })
const describe = (node: string, state: string, restarts: number | string): string => `${node} ${state} ${restarts}`

/** Waits until `read` returns what is expected. */
async function agrees(what: string, read: () => Promise<unknown>, expected: unknown): Promise<void> {
  await eventually(
    async () => ({ what, expected, actual: await read() }),
    ({ actual }) => isDeepStrictEqual(actual, expected),
  )
}

/** Opens a service's page without loading the dashboard again. */
async function openService(page: Page, service: string): Promise<void> {
  await page.evaluate(`history.pushState({}, '', '/dashboard/services/${service}')`)
  await page.locator(`a[href*="service=${service}"]`).first().waitFor()
}

async function instancesOnPage(page: Page): Promise<string[]> {
  const rows = await page.getByRole('group', { name: 'Instances' }).locator('tbody tr').allInnerTexts()
  return rows.map((row) => {
    const [node = '', state = '', restarts = ''] = row.trim().split(/\s+/)
    return [describe(node, state, restarts), ...(row.match(/\b(Start|Restart|Stop)\b/g) ?? [])].join(' ')
  })
}

async function photograph(page: Page, name: string): Promise<void> {
  if (SCREENSHOTS === undefined) return

  for (const [screen, colorScheme, width] of [
    ['phone', 'dark', 390],
    ['desktop', 'light', 1_280],
  ] as const) {
    await page.setViewportSize({ width, height: 900 })
    await page.emulateMedia({ colorScheme })
    await page.screenshot({ path: join(SCREENSHOTS, `${name}-${screen}-${colorScheme}.png`) })
  }
}

test('the API, the commands and the dashboard agree with what runs', { skip: isLeftOut('chromium') }, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  await writeFolder(cwd, {
    ...filesOf('dist/services/greeter', 'greeter'),
    ...filesOf('worker/greeter', 'greeter'),
    ...filesOf(`worker/${LONG_NAME}`, LONG_NAME),
    ...filesOf('lone', 'lone'),
    ...filesOf('shop/web', 'web'),
    'shop/p2p.yaml': JSON.stringify({ name: 'shop', services: { web: { path: 'web', label: { node: WORKER } } } }),
  })
  const cluster = await startCluster(t, home, { workers: { [WORKER]: { services_directory: join(cwd, 'worker') } } })
  const api = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }
  const run = p2pRunner({ cwd })
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)

  const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
  t.after(() => browser.close())
  const page = await browser.newPage({ ignoreHTTPSErrors: true, viewport: { width: 1_280, height: 900 } })
  page.setDefaultTimeout(60_000)
  await page.goto((await run('login', '--link')).trim())
  await page.getByRole('navigation', { name: 'Pages' }).waitFor()

  const onWorker = instance('greeter', WORKER)
  const lone = instance('lone', COORDINATOR)
  const web = instance('shop-web', WORKER)
  const world = [instance('greeter', COORDINATOR), onWorker, instance(LONG_NAME, WORKER)]

  async function check(service: string): Promise<void> {
    const real = world.filter((each) => each.service === service)
    const expected = real.map(({ node, state, restarts }) => describe(node, state, restarts))
    const listed = ({ instances }: Pick<ClusterService, 'instances'>) =>
      instances.map(({ node_id: node, state, restarts }) => describe(node, state, restarts))
    const fromApi = async () =>
      (await getJson<{ services: ClusterService[] }>(api, `/api/services?name=${service}`)).services
    await agrees('API', async () => (await fromApi()).flatMap(listed), expected)

    for (const { node, state } of real) {
      const call = () => callMethod(api, { method: `${service}/get`, node, timeoutMs: 2_000 }).catch(() => 0)
      await agrees(`a call to ${service} on ${node}`, call, Number(state === 'healthy'))
    }

    const rows = JSON.parse(await run('services', '-o', 'json')) as (ClusterService & { service: string })[]
    const row = rows.find((each) => each.service === service)
    assert.ok(row)
    assert.deepEqual(listed(row), expected)

    const healthy = real.filter(({ state }) => state === 'healthy').length
    assert.equal(row.healthy, healthy)
    // The exit code of this command depends on the answer.
    const why = await p2p(['why', service, '-o', 'json'], { cwd })
    const counts = row.status === 'stopped' ? 'was stopped' : `${healthy} of ${row.wanted} instances are healthy`
    assert.match(why.stdout, new RegExp(counts))

    const buttons = { healthy: ' Restart Stop', stopped: ' Start', lost: '' }
    await openService(page, service)
    const withButtons = real.map(({ state }, index) => `${expected[index]}${buttons[state]}`)
    await agrees('page', () => instancesOnPage(page), withButtons)
  }

  /** Stops or starts the service on its node: in the dashboard if it is in a services directory, and otherwise with the command. */
  async function toggle(target: Instance): Promise<void> {
    const action = target.state === 'stopped' ? 'Start' : 'Stop'
    if (target === onWorker) {
      await openService(page, target.service)
      await page.getByRole('row', { name: target.node }).getByRole('button', { name: action }).click()
      await page.getByRole('dialog').getByRole('button', { name: action }).click()
    } else await run(action.toLowerCase(), target.service, '--node', target.node)

    target.state = action === 'Start' ? 'healthy' : 'stopped'
    if (action === 'Start') target.restarts = 0
    await check(target.service)
  }

  async function crash(target: Instance): Promise<void> {
    if (target.state === 'stopped') return toggle(target)

    await callMethod(api, { method: `${target.service}/exit`, node: target.node }).catch(() => {})
    target.restarts++
    await check(target.service)
  }

  await check('greeter')
  await crash(onWorker)
  await toggle(onWorker)
  await photograph(page, 'stopped-service')
  await toggle(onWorker)

  await run('deploy', './lone', '--label', `node=${COORDINATOR}`, '--healthy-for', '1s')
  await run('deploy', 'shop', '--healthy-for', '1s')
  world.push(lone, web)
  const step = fc.tuple(fc.constantFrom(toggle, crash), fc.constantFrom(onWorker, lone, web))
  for (const [perform, target] of fc.sample(step, { seed: SEED, numRuns: IS_EXPLORING ? 12 : 3 })) await perform(target)

  await page.goto(`${cluster.url}/dashboard/nodes/${WORKER}`)
  const services = page.getByRole('group', { name: 'Services', exact: true })
  await services.getByRole('link', { name: LONG_NAME }).waitFor()
  const cutCells = `[...document.querySelectorAll('td:has(a.name)')].filter((cell) => cell.scrollWidth > cell.clientWidth).length`
  assert.equal(await page.evaluate(cutCells), 0, 'no name is cut off')
  assert.equal(
    await services
      .getByRole('row', { name: /^system/ })
      .getByRole('button')
      .count(),
    0,
  )

  cluster.nodes[WORKER]?.kill('SIGKILL')
  for (const each of world) if (each.node === WORKER) each.state = 'lost'
  for (const service of ['greeter', 'shop-web', 'lone', LONG_NAME]) await check(service)
  await page.getByRole('heading', { level: 1, name: LONG_NAME }).waitFor()
  await photograph(page, 'lost-service')
  assert.match(await run('services'), new RegExp(`^${LONG_NAME} +lost +0/1 `, 'm'))
  assert.match(await run('services', LONG_NAME), /^worker-1 +1\.0\.0 +lost /m)

  await page.goto(`${cluster.url}/dashboard/services`)
  const unhealthy = page.getByRole('group', { name: 'Unhealthy services' })
  await unhealthy.getByRole('row', { name: LONG_NAME }).getByText('0 of 1, 1 lost').waitFor()
  await unhealthy.getByRole('row', { name: 'greeter' }).getByText('1 of 2, 1 lost').waitFor()
})
