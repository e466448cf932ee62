import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import type { ScenarioName } from '../../../scripts/fault-scenarios.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { send, upload } from '../../e2e/support/deployments.ts'
import { makeMachines, type TestMachine } from '../../e2e/support/namespaces.ts'
import { type Cleanup, eventually, p2p } from '../../e2e/support/node-process.ts'
import { type Cluster, type ClusterOptions, COORDINATORS, keepWriting, seconds, startWithShop } from './coordinators.ts'
import { scenario as defineScenario } from './define-scenario.ts'

export const NODES = [...COORDINATORS, 'w1']

/** The clusters of the current scenario, whose logs are printed if it fails. */
const started: Cluster[] = []
const LOG_CHARACTERS = 6_000

/** Defines a scenario that prints its clusters' logs if it fails. */
export function scenario(name: ScenarioName, title: string, run: (cleanup: Cleanup) => Promise<string>): void {
  defineScenario(name, title, async (cleanup) => {
    started.length = 0
    try {
      return await run(cleanup)
    } catch (error) {
      for (const cluster of started) {
        for (const nodeId of NODES) console.log(`# ${nodeId}\n${cluster.node(nodeId).output().slice(-LOG_CHARACTERS)}`)
      }
      throw error
    }
  })
}

export async function startOne(cleanup: Cleanup, options?: ClusterOptions): Promise<Cluster> {
  const cluster = await startWithShop(cleanup, options)
  started.push(cluster)
  return cluster
}

export async function startThree(cleanup: Cleanup, options?: ClusterOptions): Promise<Cluster> {
  const cluster = await startOne(cleanup, options)
  await change(cluster, 'add')
  // On an overloaded machine, the lease may already have changed hands.
  await elect(cluster, 'c1')
  return cluster
}

/** Creates a machine for each node and one for the commands, each in its own subnet. */
export function separateMachines(cleanup: Cleanup): Record<string, TestMachine> {
  const names = [...NODES, 'cli']
  return Object.fromEntries(makeMachines(cleanup, names.length).map((machine, index) => [names[index], machine]))
}

/** Mounts a file system on a new directory until the scenario ends. */
export function mount(cleanup: Cleanup, ...source: string[]): string {
  const disk = join(temporaryDirectory(cleanup), 'disk')
  mkdirSync(disk)
  execFileSync('mount', [...source, disk])
  cleanup.after(() => execFileSync('umount', ['--lazy', disk]))
  return disk
}

/** Processes that a scenario has stopped on purpose. */
const stopped = new WeakSet<object>()

/** Restarts the leader until `nodeId` leads. */
export async function elect(cluster: Cluster, nodeId: string): Promise<void> {
  for (let { leader } = await whole(cluster); leader !== nodeId; { leader } = await whole(cluster)) {
    const node = cluster.node(leader as string)
    stopped.add(node)
    await node.stop()
    await cluster.restart(leader as string)
  }
}

/** Adds or removes coordinators, and repeats the command until it succeeds. */
export function change({ cli }: Cluster, verb: 'add' | 'remove', nodes = ['c2', 'c3']) {
  return eventually(
    () => p2p(['coordinators', verb, ...nodes, ...(verb === 'add' ? [] : ['--yes'])], cli),
    ({ code }) => code === 0,
  )
}

export function whole(cluster: Cluster) {
  return cluster.until('c2', (view) => view.leader !== null && view.failures_tolerated >= 1)
}

/** Kills `c1`, and starts it again once it has been replaced. @returns the new leader */
export async function failOver(cluster: Cluster): Promise<string> {
  await cluster.kill('c1')
  const { leader } = await cluster.until('c2', (view) => view.leader !== null && view.leader !== 'c1')
  await cluster.restart('c1')
  return leader as string
}

/** Runs a fault while a client writes. No write may be lost, none of the nodes may exit, and the service on `w1` must keep its process. */
export async function underWrites(
  cleanup: Cleanup,
  cluster: Cluster,
  fault: (nextWrite: () => Promise<unknown>) => Promise<void>,
): Promise<string> {
  const exited: string[] = []
  for (const nodeId of NODES) {
    const node = cluster.node(nodeId)
    void node.exited.then((how) => how === 'SIGKILL' || stopped.has(node) || exited.push(`${nodeId}: ${how}`))
  }
  const writes = keepWriting(cleanup, cluster)
  const nextWrite = (sinceMs = performance.now()) =>
    eventually(
      async () => writes.lastSentMs,
      (sentMs) => sentMs > sinceMs,
    )
  await nextWrite()
  await fault(nextWrite)
  await nextWrite()
  await writes.stop()
  assert.deepEqual([writes.lost, exited, await cluster.hasShopRestarted()], [0, [], false])
  return `0 of ${writes.acknowledged} writes lost; longest pause ${seconds(writes.gapMsMax)} s`
}

/** Deploys a Node.js program through a coordinator, by default to `w1`. */
export async function deploy(
  cluster: Cluster,
  name: string,
  code: string,
  request = {},
  manifest = {},
  at = 'c1',
): Promise<void> {
  const api = cluster.apiOf(at)
  const artifact = await upload(api, join(cluster.cwd, name), {
    'manifest.json': { name, version: '1.0.0', exec: { command: 'node', args: ['main.mjs'] }, ...manifest },
    'main.mjs': code,
  })
  const defaults = { artifact, placement: { labels: { node: 'w1' } }, healthy_ms: 200 }
  await send(api, 'PUT', `/api/deployments/${name}`, { ...defaults, ...request })
}

export async function timed(work: Promise<unknown>): Promise<string> {
  const startedMs = performance.now()
  await work
  return seconds(performance.now() - startedMs)
}
