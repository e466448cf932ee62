/* The leader is away for 30 s, and returns without having exited. */
import '../../e2e/support/own-network.ts'
import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { get } from 'node:https'
import { setTimeout as pause } from 'node:timers/promises'
import { send } from '../../e2e/support/deployments.ts'
import type { TestMachine } from '../../e2e/support/namespaces.ts'
import { type Cleanup, eventually } from '../../e2e/support/node-process.ts'
import type { Cluster } from '../support/coordinators.ts'
import {
  deploy,
  elect,
  scenario,
  separateMachines,
  startThree,
  timed,
  underWrites,
  whole,
} from '../support/scenario.ts'

const ABSENCE_MS = 30_000
const HOST = 'shop.example'
const HTTPS_PORT = 8443

scenario('frozen-leader', 'a frozen leader is replaced, and changes nothing when it resumes', (cleanup) =>
  whileAbsent(cleanup, ({ node }) => {
    node('c1').kill('SIGSTOP')
    return () => node('c1').kill('SIGCONT')
  }),
)

scenario('cut-off-leader', 'a leader without a network is replaced, and changes nothing when it returns', (cleanup) =>
  whileAbsent(cleanup, (_, machines) => {
    const leader = machines.c1 as TestMachine
    const all = Object.values(machines)
    for (const machine of all) machine.filter(machine === leader ? 'drop' : `ip saddr ${leader.address} drop`)
    return () => all.forEach((machine) => machine.filter())
  }),
)

/** @param leave takes `c1` away, and returns a function that brings it back */
async function whileAbsent(
  cleanup: Cleanup,
  leave: (cluster: Cluster, machines: Record<string, TestMachine>) => () => void,
): Promise<string> {
  const machines = separateMachines(cleanup)
  const cluster = await startThree(cleanup, { machines })
  const redirect = (nodeId: string, to: string) =>
    send(cluster.apiOf(nodeId), 'PUT', '/api/hosts', { host: HOST, redirect: `https://${to}.example` })
  await cluster.run('gateways', 'add', 'c1', '--https-port', String(HTTPS_PORT))
  await cluster.run('gateways', 'add', 'w1', '--https-port', String(HTTPS_PORT))
  await redirect('c1', 'before')
  const gateways = ['c1', 'w1'].map((nodeId) => watchGateway(cleanup, machines[nodeId] as TestMachine))
  const served = (to: string) =>
    eventually(
      async () => gateways,
      (all) => all.every((targets) => targets.includes(to)),
    )
  await served('before')

  const job = { kind: 'cron', schedule: '* * * * *', time_zone: 'UTC', retries: 0 }
  await deploy(cluster, 'tick', 'console.log(`ran in minute ${Math.floor(Date.now() / 60_000)}`)', { job })
  let minute = 0
  let takeover = ''
  const figures = await underWrites(cleanup, cluster, async () => {
    do {
      await elect(cluster, 'c1')
      // The job is due after the leader has left and before it has been replaced.
      minute = Math.ceil((Date.now() + 5_000) / 60_000)
      await pause(minute * 60_000 - 2_000 - Date.now())
    } while ((await whole(cluster)).leader !== 'c1')
    const comeBack = leave(cluster, machines)
    const absence = pause(ABSENCE_MS)
    const stale = redirect('c1', 'stale').then(() => 'acknowledged', String)
    // The writer's pause overstates the outage, because it waits for the absent leader again and again.
    const change = (): Promise<string | undefined> =>
      Promise.any(['c2', 'c3'].map((nodeId) => redirect(nodeId, 'after').then(() => nodeId))).catch(() => undefined)
    const changed = eventually(change, (nodeId) => nodeId !== undefined)
    takeover = await timed(changed)
    await absence
    comeBack()
    await whole(cluster)
    await served('after')
    // Gives the old leader time to do harm.
    await pause(10_000)
    assert.notEqual(await stale, 'acknowledged')
    assert.notEqual((await whole(cluster)).leader, 'c1')
    assert.match(await cluster.run('hosts'), /after\.example/)
  })
  for (const targets of gateways) assert.deepEqual(targets, ['before', 'after'])
  const runs = async () => cluster.node('w1').output().split(`ran in minute ${minute}`).length - 1
  assert.equal(await eventually(runs, (count) => count > 0), 1)
  return `another leader made a change after ${takeover} s; the job ran once; both gateways served only the new leader's change; ${figures}`
}

/** Keeps requesting the host from a gateway. @returns a list that grows whenever the redirect's target changes */
function watchGateway(cleanup: Cleanup, { controlAddress: host }: TestMachine): string[] {
  const targets: string[] = []
  const poll = async (): Promise<void> => {
    const options = { host, port: HTTPS_PORT, servername: '', headers: { host: HOST }, agent: false }
    const request = get({ ...options, rejectUnauthorized: false, signal: AbortSignal.timeout(2_000) })
    const [response] = (await once(request, 'response')) as [IncomingMessage]
    const target = /^https:\/\/(\w+)/.exec(response.resume().headers.location ?? '')?.[1]
    if (target !== undefined && target !== targets.at(-1)) targets.push(target)
  }
  const stopped = new AbortController()
  cleanup.after(() => stopped.abort())
  void (async () => {
    for (; !stopped.signal.aborted; await pause(100)) await poll().catch(() => {})
  })()
  return targets
}
