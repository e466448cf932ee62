import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { type TestContext, test } from 'node:test'
import type { CaRotation } from '../../../src/pki/contract/enrolment.ts'
import { rootFingerprints } from '../../../src/pki/succession.ts'
import { callMethod, getJson, type Login, signIn } from '../support/node-api.ts'
import { eventually, makeHome, type NodeProcess, p2p, startNode } from '../support/node-process.ts'
import { startCluster } from '../support/cluster.ts'

interface Node {
  url: string
  file: string
  process: NodeProcess
}

interface Cluster {
  nodes: Record<string, Node>
  login: Login
  /** A client that signed in under one root also trusts the next root, but not the one after that. */
  signInAgain: () => Promise<void>
  run: (...args: string[]) => Promise<{ code: number; stdout: string; stderr: string }>
  status: () => Promise<CaRotation>
  /** Starts a node that has exited. `restart` also waits for the exit first and for readiness afterwards. */
  start: (nodeId: string) => NodeProcess
  restart: (nodeId: string) => Promise<void>
}

const FAILURES_SHOWN = 5
const COORDINATOR = 'coordinator-1'
const WORKERS = ['worker-1', 'worker-2']

async function setUp(t: TestContext): Promise<Cluster> {
  const home = makeHome(t)
  const started = await startCluster(t, home, {
    coordinatorId: COORDINATOR,
    workers: Object.fromEntries(WORKERS.map((nodeId) => [nodeId, {}])),
    config: { rate_limit_enabled: false },
  })
  const nodes: Record<string, Node> = {}
  for (const [nodeId, process] of Object.entries(started.nodes)) {
    nodes[nodeId] = {
      url: `https://127.0.0.1:${started.ports[nodeId]}`,
      file: started.files[nodeId] as string,
      process,
    }
  }
  const cwd = home.directory
  const run = (...args: string[]) => p2p(args, { cwd })
  const { operatorFile } = await (nodes[COORDINATOR] as Node).process.ready()
  const cluster: Cluster = {
    nodes,
    login: { caCertificate: '', accessToken: '' },
    signInAgain: async () => {
      // The coordinator rewrites its operator file once the rotation completes.
      const rotation = await cluster.status().catch(() => undefined)
      await eventually(
        async () => rootFingerprints(JSON.parse(readFileSync(operatorFile as string, 'utf8')).ca_certificate),
        (roots) => !rotation || roots.includes(rotation.new_fingerprint),
      )
      cluster.login = await signIn((nodes[COORDINATOR] as Node).url, operatorFile as string)
      const signedIn = await run('login')
      assert.equal(signedIn.code, 0, signedIn.stderr)
    },
    run,
    status: async () => {
      const api = { ...cluster.login, url: (nodes[COORDINATOR] as Node).url }
      return (await getJson<{ rotation: CaRotation }>(api, '/api/ca/rotation')).rotation
    },
    start: (nodeId) => {
      const node = nodes[nodeId] as Node
      node.process = startNode(t, node.file)
      return node.process
    },
    restart: async (nodeId) => {
      await (nodes[nodeId] as Node).process.exited
      await cluster.start(nodeId).ready()
    },
  }
  await cluster.signInAgain()
  return cluster
}

/** Makes back-to-back calls from each worker to the other until stopped. */
function callAround(
  t: TestContext,
  { nodes, login }: Cluster,
): { end: () => Promise<{ made: number; failed: string[] }> } {
  /** Only the first few failures; later ones would be repeats. */
  const failed: string[] = []
  let made = 0
  const ending = new AbortController()
  const loop = async (from: string, to: string): Promise<void> => {
    const api = { ...login, url: (nodes[from] as Node).url }
    while (!ending.signal.aborted) {
      made++
      await callMethod(api, { method: 'system/get_system_info', node: to, timeoutMs: 10_000 }).catch(
        (error: unknown) => {
          if (failed.length < FAILURES_SHOWN) failed.push(`${from} to ${to}: ${String(error)}`)
        },
      )
    }
  }
  t.after(() => ending.abort())
  const loops = [loop('worker-1', 'worker-2'), loop('worker-2', 'worker-1')]
  return {
    end: async () => {
      ending.abort()
      await Promise.all(loops)
      return { made, failed }
    },
  }
}

/** Kills the coordinator as soon as it logs a rotation phase, unless `isDone` is set first. */
function killInNextPhase(process: NodeProcess): { isDone: boolean } {
  const killing = { isDone: false }
  process.whenWritten(/CA rotation (started|entered next phase).*phase=(distributing|renewing|dropping)/, () => {
    if (killing.isDone) return
    killing.isDone = true
    process.kill('SIGKILL')
  })
  return killing
}

const until = (cluster: Cluster, isEnough: (rotation: CaRotation) => boolean): Promise<CaRotation> =>
  eventually(() => cluster.status().catch(() => ({ phase: 'unreachable' }) as never), isEnough)

test('rotates the root of a live cluster without a failed call, even if the coordinator is killed in each phase', async (t) => {
  const cluster = await setUp(t)
  const { nodes, run, status, restart } = cluster
  const coordinator = nodes[COORDINATOR] as Node

  await t.test('undisturbed', async (t) => {
    const calls = callAround(t, cluster)
    const begun = await run('ca', 'rotate', '--root', '--yes')
    assert.equal(begun.code, 0, begun.stderr)
    const rotation = await until(cluster, ({ phase }) => phase === 'done')
    const { made, failed } = await calls.end()
    assert.deepEqual(failed, [])
    assert.ok(made > 0)
    assert.deepEqual([rotation.nodes_total, rotation.nodes_followed], [3, 3])
    assert.notEqual(rotation.old_fingerprint, rotation.new_fingerprint)
    const shown = await run('ca', 'rotate', 'status')
    assert.match(shown.stdout, /done: the old CA is no longer trusted/)
    assert.match(shown.stdout, /3 of 3 nodes/)
  })

  await t.test('killed in each phase', async (t) => {
    // Start a new process, so that its output is empty.
    coordinator.process.kill('SIGTERM')
    await restart(COORDINATOR)
    await cluster.signInAgain()
    const calls = callAround(t, cluster)
    const { new_fingerprint: before } = await status()
    killInNextPhase(coordinator.process)
    await run('ca', 'rotate', '--root', '--yes')
    await coordinator.process.exited
    for (let wasKilled = true; wasKilled; ) {
      const killing = killInNextPhase(cluster.start(COORDINATOR))
      await eventually(
        () => status().catch(() => undefined),
        (rotation) => killing.isDone || rotation?.phase === 'done',
      )
      wasKilled = killing.isDone
      killing.isDone = true
      if (wasKilled) await coordinator.process.exited
    }
    const rotation = await status()
    const { made, failed } = await calls.end()
    assert.deepEqual(failed, [])
    assert.ok(made > 0)
    assert.equal(rotation.old_fingerprint, before)
    assert.deepEqual(rotation.left_behind, [])
  })

  await t.test('reports and waits for an offline node, which rejoins automatically if it is skipped', async () => {
    await cluster.signInAgain()
    const worker = nodes['worker-2'] as Node
    await worker.process.stop()
    assert.equal((await run('ca', 'rotate', '--root', '--yes')).code, 0)
    const waiting = await until(cluster, (rotation) => rotation.waiting_for.length === 1)
    assert.deepEqual(waiting.waiting_for, [{ node_id: 'worker-2', status: 'left', missing: 'trust' }])
    assert.equal(waiting.phase, 'distributing')
    const again = await run('ca', 'rotate', '--root', '--yes')
    assert.notEqual(again.code, 0)
    assert.match(again.stderr, /already being rotated/)
    const refused = await run('ca', 'rotate', 'finish')
    assert.notEqual(refused.code, 0)
    assert.match(refused.stderr, /worker-2 \(left\)/)
    assert.equal((await run('ca', 'rotate', 'finish', '--force', '--yes')).code, 0)
    const rotation = await until(cluster, ({ phase }) => phase === 'done')
    assert.deepEqual(rotation.left_behind, ['worker-2'])
    await restart('worker-2')
    await cluster.signInAgain()
    const list = async (): Promise<{ node_id: string; status: string }[]> =>
      JSON.parse((await run('nodes', '--output', 'json')).stdout)
    await eventually(list, (rows) => rows.some((row) => row.node_id === 'worker-2' && row.status === 'alive'))
    const call = await run('call', 'system/get_system_info', '--node', 'worker-2')
    assert.equal(call.code, 0, call.stderr)
  })

  await t.test('rotates only the issuing CA', async (t) => {
    const calls = callAround(t, cluster)
    assert.equal((await run('ca', 'rotate', '--issuing', '--yes')).code, 0)
    const rotation = await until(cluster, ({ kind, phase }) => kind === 'issuing' && phase === 'done')
    assert.deepEqual((await calls.end()).failed, [])
    assert.deepEqual(rotation.waiting_for, [])
  })
})
