import { parseArgs } from 'node:util'
import { createSimulatedCluster, type SimulatedCluster } from '../src/testing/index.ts'

/*
 * Measures membership in simulated clusters, in virtual time: how long a failure, a new node or a changed record takes to reach every node,
 * how much an idle node sends, and how much real CPU time the protocol uses.
 *   node --conditions=source bench/membership.ts [--sizes 3,30,300] [--loss 0,0.1] [--seeds 3] [--minutes 1] [--deaths 1]
 * For ten thousand nodes over ten minutes (about 12 GB and half an hour):
 *   node --max-old-space-size=16000 --conditions=source bench/membership.ts --sizes 10000 --loss 0 --seeds 1 --minutes 6
 */

/** Time for the adaptive intervals and channels to reach their idle state. */
const SETTLE_MS = 180_000
/** Polling interval. Checking every node after every event would be too expensive. */
const ASK_EVERY_MS = 20
/** Larger clusters skip the join phase and start fully formed. */
const JOINING_NODES_MAX = 1_000
const KNOWN_MS_MAX = 120_000

export interface MembershipBenchOptions {
  sizes: readonly number[]
  lossRatios: readonly number[]
  /** Number of runs, using seeds from 1 upwards. */
  seeds: number
  /** How long the idle cluster is observed. */
  watchMs: number
  /** Number of processes to kill, and of machines to power off, one at a time. */
  deaths: number
  onProgress?: (text: string) => void
}

export interface MembershipBenchRow {
  nodes: number
  lossRatio: number
  /** Time until the views converged, per seed, with all nodes starting within a second. Empty for very large clusters. */
  joinMs: number[]
  /** Time until a changed record reached every other node, per seed. */
  changedMs: number[]
  /** Time until each other node detected a killed process, whose connections are reset. */
  killedMs: number[]
  /** The same for a machine that lost power. */
  vanishedMs: number[]
  /** Time until the last node detected the failure, per failure. */
  killedAllMs: number[]
  vanishedAllMs: number[]
  /** Time until every other node saw a restarted node as alive. */
  backMs: number[]
  /** Bytes that one idle node sends per second. */
  bytesPerSecond: number
  framesPerSecond: number
  dialsPerSecond: number
  /** Open channels per node. */
  channels: number
  /** Real CPU time per node and simulated second, including the simulated network. */
  cpuMsPerSecond: number
  /** Counted while the idle cluster was observed. */
  falseDeaths: number
  suspicions: number
  watchedMs: number
}

export async function runMembershipBench(options: MembershipBenchOptions): Promise<MembershipBenchRow[]> {
  const rows: MembershipBenchRow[] = []
  for (const nodes of options.sizes) {
    for (const lossRatio of options.lossRatios) rows.push(await measure(nodes, lossRatio, options))
  }
  return rows
}

async function measure(nodes: number, lossRatio: number, options: MembershipBenchOptions): Promise<MembershipBenchRow> {
  const { seeds, watchMs, deaths, onProgress: say = () => {} } = options
  const row: MembershipBenchRow = {
    nodes,
    lossRatio,
    joinMs: [],
    changedMs: [],
    killedMs: [],
    vanishedMs: [],
    killedAllMs: [],
    vanishedAllMs: [],
    backMs: [],
    bytesPerSecond: 0,
    framesPerSecond: 0,
    dialsPerSecond: 0,
    channels: 0,
    cpuMsPerSecond: 0,
    falseDeaths: 0,
    suspicions: 0,
    watchedMs: watchMs * seeds,
  }
  const tell = (text: string): void => say(`${nodes} nodes, ${lossRatio * 100} % loss: ${text}`)
  for (let seed = 1; seed <= seeds; seed++) {
    const isEstablished = nodes > JOINING_NODES_MAX
    const cluster = createSimulatedCluster({
      nodes,
      seed,
      exampleServices: 2,
      conditions: { lossRatio },
      isEstablished,
    })
    await cluster.start()
    tell(`seed ${seed} started`)
    const joinMs = await until(cluster, 'equal views', () => cluster.isConverged())
    if (!isEstablished) row.joinMs.push(cluster.clock.nowMs())
    tell(`views converged after ${seconds(joinMs)} s`)
    await cluster.run(SETTLE_MS)
    await measureQuiet(cluster, watchMs, seeds, row)
    tell(`watched: ${row.bytesPerSecond.toFixed(0)} B/s, ${row.falseDeaths} false deaths`)
    row.changedMs.push(await change(cluster, 'n0'))
    for (let death = 0; death < deaths && 2 * death + 3 <= nodes; death++) {
      const killed = `n${2 * death + 1}`
      const vanished = `n${2 * death + 2}`
      row.killedMs.push(...(await detect(cluster, killed, () => cluster.kill(killed))))
      row.killedAllMs.push(row.killedMs.at(-1) as number)
      row.vanishedMs.push(...(await detect(cluster, vanished, () => cluster.crash(vanished))))
      row.vanishedAllMs.push(row.vanishedMs.at(-1) as number)
      tell(
        `kill detected after ${seconds(row.killedAllMs.at(-1))} s, power loss after ${seconds(row.vanishedAllMs.at(-1))} s`,
      )
    }
    cluster.boot('n1')
    row.backMs.push(await until(cluster, 'n1 is back', () => cluster.allSee('n1', 'alive')))
  }
  return row
}

async function measureQuiet(
  cluster: SimulatedCluster,
  watchMs: number,
  seeds: number,
  row: MembershipBenchRow,
): Promise<void> {
  const nodes = cluster.running.length
  const read = () => {
    const stats = cluster.running.map((nodeId) => cluster.gossip(nodeId).stats())
    return {
      bytes: stats.reduce((sum, { bytesSent }) => sum + bytesSent, 0),
      frames: stats.reduce((sum, { framesSent }) => sum + framesSent, 0),
      dials: cluster.network.connections.made,
      changes: cluster.changes.length,
    }
  }
  const before = read()
  const cpu = process.cpuUsage()
  await cluster.run(watchMs)
  const { user, system } = process.cpuUsage(cpu)
  const after = read()
  const share = 1 / ((nodes * watchMs) / 1_000) / seeds
  row.bytesPerSecond += (after.bytes - before.bytes) * share
  row.framesPerSecond += (after.frames - before.frames) * share
  row.dialsPerSecond += (after.dials - before.dials) * share
  row.cpuMsPerSecond += ((user + system) / 1_000) * share
  row.channels += channelsPerNode(cluster) / seeds
  const changes = cluster.changes.slice(before.changes)
  row.falseDeaths += changes.filter(({ status }) => status === 'dead').length
  row.suspicions += changes.filter(({ status, previous }) => status === 'suspect' && previous === 'alive').length
}

function channelsPerNode(cluster: SimulatedCluster): number {
  const open = cluster.running.map((nodeId) => cluster.network.nodeOf(nodeId).peers.list().length)
  return open.reduce((sum, count) => sum + count, 0) / open.length
}

/** Changes a node's record and returns the time until every node has it. */
async function change(cluster: SimulatedCluster, nodeId: string): Promise<number> {
  cluster.gossip(nodeId).update({ labels: { changed: 'yes' } })
  return until(cluster, 'the record everywhere', () =>
    cluster.running.every((id) => cluster.gossip(id).get(nodeId)?.record.labels.changed === 'yes'),
  )
}

/** Returns the time that each other node took to detect the failure, in ascending order. */
async function detect(cluster: SimulatedCluster, nodeId: string, end: () => void): Promise<number[]> {
  const startMs = cluster.clock.nowMs()
  const changes = cluster.changes.length
  end()
  await until(cluster, `${nodeId} dead everywhere`, () => cluster.allSee(nodeId, 'dead'))
  return cluster.changes
    .slice(changes)
    .filter(({ target, status }) => target === nodeId && status === 'dead')
    .map(({ atMs }) => atMs - startMs)
}

function until(cluster: SimulatedCluster, what: string, condition: () => boolean): Promise<number> {
  let askedMs = Number.NEGATIVE_INFINITY
  const ask = (): boolean => {
    if (cluster.clock.nowMs() - askedMs < ASK_EVERY_MS) return false
    askedMs = cluster.clock.nowMs()
    return condition()
  }
  return cluster.runUntil(what, ask, KNOWN_MS_MAX)
}

function quantile(values: readonly number[], share: number): number {
  const sorted = values.toSorted((a, b) => a - b)
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? Number.NaN
}

function seconds(ms: number | undefined): string {
  return ms === undefined ? '–' : (ms / 1_000).toFixed(2)
}

function spread(values: readonly number[]): string {
  return values.length === 0 ? '–' : [0.5, 0.99, 1].map((share) => seconds(quantile(values, share))).join(' / ')
}

if (import.meta.main) {
  const { values } = parseArgs({
    options: {
      sizes: { type: 'string', default: '3,30,300' },
      loss: { type: 'string', default: '0,0.1' },
      seeds: { type: 'string', default: '3' },
      minutes: { type: 'string', default: '1' },
      deaths: { type: 'string', default: '1' },
    },
  })
  const numbers = (text: string): number[] => text.split(',').map(Number)
  const rows = await runMembershipBench({
    sizes: numbers(values.sizes),
    lossRatios: numbers(values.loss),
    seeds: Number(values.seeds),
    watchMs: Number(values.minutes) * 60_000,
    deaths: Number(values.deaths),
    onProgress: (text) => console.error(text),
  })
  console.log(
    `Simulated, seeds 1 to ${values.seeds}; times in seconds of virtual time, median / p99 / max; quiet for ${values.minutes} min`,
  )
  console.table(
    rows.map((row) => ({
      nodes: row.nodes,
      loss: `${row.lossRatio * 100} %`,
      'all joined': spread(row.joinMs),
      'record changed': spread(row.changedMs),
      'killed, each node': spread(row.killedMs),
      'vanished, each node': spread(row.vanishedMs),
      'vanished, all nodes': spread(row.vanishedAllMs),
      back: spread(row.backMs),
    })),
  )
  console.table(
    rows.map((row) => ({
      nodes: row.nodes,
      loss: `${row.lossRatio * 100} %`,
      'B/s per node': row.bytesPerSecond.toFixed(1),
      'frames/s': row.framesPerSecond.toFixed(2),
      'dials/s': row.dialsPerSecond.toFixed(3),
      channels: row.channels.toFixed(1),
      'CPU ms/s': row.cpuMsPerSecond.toFixed(2),
      'false deaths': row.falseDeaths,
      'suspicions, refuted': row.suspicions,
    })),
  )
}
