import './support/prepare.ts'
import { parseArgs } from 'node:util'
import { eventually } from '../test/e2e/support/node-process.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { COORDINATORS, keepWriting, seconds, startWithShop } from '../test/faults/support/coordinators.ts'

/*
 * Sends SIGKILL to one of three coordinators, again and again, while a client with one login keeps changing a secret. Two kills in three hit
 * the leader. Measures the time until the next change is acknowledged. The secret's version must rise with every acknowledgement, or a write
 * was lost, and a service on a fourth node must keep its process.
 *   node --conditions=source bench/failover.ts [--kills 100]
 */

const CONTROL_MS_MAX = 10_000

const { values } = parseArgs({ options: { kills: { type: 'string', default: '100' } } })

await withCleanup(async (cleanup) => {
  const cluster = await startWithShop(cleanup)
  await cluster.run('coordinators', 'add', 'c2', 'c3')
  const writes = keepWriting(cleanup, cluster)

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
  await writes.stop()

  for (const [role, times] of Object.entries(outages)) {
    const sorted = times.toSorted((a, b) => a - b)
    const min = sorted[0] ?? 0
    const median = sorted[sorted.length >> 1] ?? 0
    const max = sorted.at(-1) ?? 0
    console.log(`${times.length} kills of a ${role}: ${seconds(median)} s (${seconds(min)}–${seconds(max)})`)
  }
  const isSameProcess = !(await cluster.hasShopRestarted())
  console.log(`${writes.acknowledged} acknowledged writes, ${writes.lost} lost; service restarted: ${!isSameProcess}`)
  const isInTime = Math.max(...outages.leader, ...outages.standby) <= CONTROL_MS_MAX
  process.exitCode = writes.lost === 0 && isSameProcess && isInTime ? 0 : 1
})
