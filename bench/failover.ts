import { text } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { startForEtcd } from '../test/e2e/support/coordinators.ts'
import { ended, send, upload } from '../test/e2e/support/deployments.ts'
import { ask, callMethod } from '../test/e2e/support/node-api.ts'
import { eventually } from '../test/e2e/support/node-process.ts'
import { withCleanup } from './services/cleanup.ts'

/*
 * Sends SIGKILL to one of three coordinators, again and again, while a client with one login keeps changing a secret. Two kills in three hit
 * the leader. Measures the time until the next change is acknowledged. The secret's version must rise with every acknowledgement, or a write
 * was lost, and a service on a fourth node must keep its process.
 *   node --conditions=source bench/failover.ts [--kills 100]
 */

const COORDINATORS = ['c1', 'c2', 'c3']
const WRITE_PAUSE_MS = 50
const CONTROL_MS_MAX = 10_000

const SHOP = {
  'manifest.json': { name: 'shop', version: '1.0.0' },
  'main.js': `
    import { defineService, method } from 'p2p-core/service'
    export default defineService({
      name: 'shop', version: '1.0.0', description: 'Answers',
      methods: { pid: method({ description: 'Its process', public: true, handler: () => process.pid }) },
    })`,
}

const { values } = parseArgs({ options: { kills: { type: 'string', default: '100' } } })

await withCleanup(async (cleanup) => {
  const cluster = await startForEtcd(cleanup, { c2: {}, c3: {}, w1: {} })
  const first = cluster.apiOf('c1')
  const artifact = await upload(first, `${cluster.cwd}/shop`, SHOP)
  await send(first, 'PUT', '/api/deployments/shop', {
    artifact,
    placement: { labels: { node: 'w1' } },
    healthy_ms: 200,
  })
  await ended(first, 'shop')
  const shopPid = () => callMethod(cluster.apiOf('w1'), { method: 'shop/pid', timeoutMs: 10_000 })
  const pidBefore = await shopPid()
  await cluster.run('coordinators', 'add', 'c2', 'c3')

  const writes = { acknowledged: 0, lost: 0, version: 0, lastSentMs: 0, lastDoneMs: 0, isRunning: true }
  const writing = (async () => {
    for (let target = 0; writes.isRunning; await pause(WRITE_PAUSE_MS)) {
      const sentMs = performance.now()
      const version = await ask(cluster.apiOf(COORDINATORS[target % COORDINATORS.length] as string), {
        method: 'PUT',
        path: '/api/secrets/counter',
        body: { value: String(sentMs) },
      })
        .then(async (response) => (JSON.parse(await text(response)) as { version?: number }).version)
        .catch(() => undefined)
      if (version === undefined) {
        target++
        continue
      }
      if (version <= writes.version) writes.lost++
      writes.acknowledged++
      Object.assign(writes, { version, lastSentMs: sentMs, lastDoneMs: performance.now() })
    }
  })()

  const outages = { leader: [] as number[], standby: [] as number[] }
  for (let kill = 1; kill <= Number(values.kills); kill++) {
    const { leader } = await cluster.until('c1', (view) => view.leader !== null && view.failures_tolerated === 1)
    const role = kill % 3 === 0 ? 'standby' : 'leader'
    const victim = COORDINATORS.find((nodeId) => (nodeId === leader) === (role === 'leader')) as string
    await cluster.kill(victim)
    const killedMs = performance.now()
    await eventually(
      async () => writes.lastSentMs,
      (sentMs) => sentMs > killedMs,
    )
    outages[role].push(writes.lastDoneMs - killedMs)
    console.log(`${kill}: killed ${role} ${victim}; next write after ${seconds(writes.lastDoneMs - killedMs)} s`)
    await cluster.restart(victim)
  }
  writes.isRunning = false
  await writing

  for (const [role, times] of Object.entries(outages)) {
    const sorted = times.toSorted((a, b) => a - b)
    const [min = 0, median = 0, max = 0] = [sorted[0], sorted[sorted.length >> 1], sorted.at(-1)]
    console.log(`${times.length} kills of a ${role}: ${seconds(median)} s (${seconds(min)}–${seconds(max)})`)
  }
  const isSameProcess = (await shopPid()) === pidBefore
  console.log(`${writes.acknowledged} acknowledged writes, ${writes.lost} lost; service restarted: ${!isSameProcess}`)
  const isInTime = Math.max(...outages.leader, ...outages.standby) <= CONTROL_MS_MAX
  process.exitCode = writes.lost === 0 && isSameProcess && isInTime ? 0 : 1
})

function seconds(ms: number): string {
  return (ms / 1_000).toFixed(1)
}
