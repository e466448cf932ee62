import assert from 'node:assert/strict'
import { test } from 'node:test'
import { send, succeeded, upload } from '../support/deployments.ts'
import { callMethod, getJson, type NodeApi, signIn } from '../support/node-api.ts'
import { eventually, freePort, makeHome, startNode } from '../support/node-process.ts'

interface Event {
  kind: string
  severity: string
  title: string
  detail?: string
  node_id?: string
  service?: string
}
interface Why {
  state: string
  cause?: { what: string; text: string }
}

/** A service that exits on request. It is not restarted after its second exit. */
const FRAGILE = {
  'manifest.json': {
    name: 'fragile',
    version: '1.0.0',
    restart: { policy: 'always', backoffMs: 100, backoffMsMax: 100, attempts: 2, windowMs: 600_000 },
  },
  'main.ts': `
    import { defineService, method } from 'p2p-core/service'
    export default defineService({
      name: 'fragile',
      methods: { end: method({ description: 'Ends it', public: true, handler: () => process.exit(7) }) },
    })
  `,
}

async function events(api: NodeApi): Promise<Event[]> {
  const { events: newestFirst } = await getJson<{ events: Event[] }>(api, '/api/events?limit=1000')
  return newestFirst.reverse()
}

/** Resolves with the first event that has this title. */
async function waitForEvent(api: NodeApi, title: string | RegExp): Promise<Event> {
  const isIt = (event: Event): boolean => (typeof title === 'string' ? event.title === title : title.test(event.title))
  const all = await eventually(
    () => events(api),
    (list) => list.some(isIt),
  )
  return all.find(isIt) as Event
}

test('the timeline records joins, certificates, deployments, exits, node deaths and alerts once each, and p2p why uses them', async (t) => {
  const home = makeHome(t)
  const port = await freePort()
  const common = { bind_address: '127.0.0.1', rate_limit_enabled: false }
  const c1 = home.config('c1', { ...common, port, coordinator_mode: true })
  const w1 = home.config('w1', {
    ...common,
    port: await freePort(),
    coordinator_addresses: [`127.0.0.1:${port}`],
    labels: { kind: 'worker' },
  })
  const coordinator = startNode(t, c1)
  const { url, operatorFile } = await coordinator.ready()
  const api = { ...(await signIn(url, operatorFile as string)), url }
  const worker = startNode(t, w1)
  await worker.ready()

  assert.equal((await waitForEvent(api, 'w1 joined as worker')).kind, 'member')
  const issued = await waitForEvent(api, 'The certificate of w1 was issued')
  assert.deepEqual([issued.kind, issued.node_id], ['certificate', 'w1'])

  const artifact = await upload(api, `${home.directory}/fragile`, FRAGILE)
  await send(api, 'PUT', '/api/deployments/fragile', { artifact, count: 1, placement: { labels: { kind: 'worker' } } })
  await succeeded(api, 'fragile')
  assert.equal((await waitForEvent(api, 'fragile 1.0.0 is deployed')).service, 'fragile')

  const end = (): Promise<unknown> => callMethod(api, { method: 'fragile/end', node: 'w1' }).catch(() => undefined)
  await end()
  const ended = await waitForEvent(api, 'fragile exited and is restarting on w1')
  assert.match(ended.detail ?? '', /exited with code 7/)
  await eventually(
    async () => {
      await end()
      return events(api)
    },
    (list) => list.some(({ title }) => title === 'fragile failed and will not be restarted on w1'),
  )
  const whyService = await eventually(
    () => getJson<Why>(api, '/api/why/service/fragile'),
    ({ state }) => state === 'down',
  )
  assert.equal(whyService.cause?.what, 'exit')
  assert.match(whyService.cause?.text ?? '', /exited with code 7/)

  worker.kill('SIGKILL')
  await worker.exited
  const death = await waitForEvent(api, 'w1 stopped responding')
  assert.deepEqual([death.kind, death.severity, death.node_id], ['member', 'error', 'w1'])
  const whyNode = await getJson<Why>(api, '/api/why/node/w1')
  assert.equal(whyNode.state, 'down')
  const alertsOf = (node: string) => async () => {
    const { alerts } = await getJson<{ alerts: { node_id?: string; state: string }[] }>(api, '/api/alerts')
    return alerts.filter((alert) => alert.node_id === node)
  }
  await eventually(alertsOf('w1'), (alerts) => alerts.some(({ state }) => state === 'firing'))

  await startNode(t, w1).ready()
  assert.equal((await waitForEvent(api, 'w1 is responding again')).severity, 'info')
  await waitForEvent(api, /^Resolved: .*w1/)

  const before = await events(api)
  assert.equal(await coordinator.stop(), 0)
  await startNode(t, c1).ready()
  await waitForEvent(api, 'c1 is back')
  const twice = new Set(['certificate', 'deploy', 'member'])
  const again = (await events(api)).slice(before.length).filter(({ kind }) => twice.has(kind))
  assert.deepEqual(
    again.map(({ title }) => title),
    ['c1 shut down cleanly', 'c1 is back'],
  )
})
