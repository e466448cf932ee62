import { readdirSync, readFileSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { MARK_VARIABLE } from '../../../src/runtime/processes/orphan-reaper.ts'
import { familyOf } from '../../../src/runtime/processes/linux-processes.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import { withCleanup } from '../../support/cleanup.ts'
import { COORDINATOR, LiveCluster, type ServiceFiles } from './live-cluster.ts'

/*
 * Sends SIGKILL to random workers and service processes in a three-node cluster. Then checks, in both the operating system and the
 * coordinator, that exactly the desired instances are running, with none missing, duplicated or orphaned. A killed worker is restarted
 * immediately, as an init system would do, and must recover its own services.
 */

export interface KillsOptions {
  kills: number
  seed: number
  /** Path to the `p2p` command of another installation. */
  command?: string | undefined
  onProgress?: (line: string) => void
}

export interface KillsResult {
  killedWorkers: number
  killedServices: number
  /** Time from the last kill until the desired state was reached, or undefined if that took over a minute. */
  settledMs: number | undefined
  /** The problems that remained at the end. */
  faults: string[]
  /** What the nodes printed. */
  output: string
}

/** On average, one in this many kills hits a worker and all its services. */
const WORKER_EVERY = 10
const PAUSE_MS_MAX = 150
const WAIT_MS_MAX = 60_000
const POLL_MS = 100
/** How long the desired state must then hold. */
const STEADY_MS = 2_000
const PROGRESS_EVERY = 10
const WORKERS = ['w1', 'w2']

/** A lenient restart policy, because the default one would give up on a service that is killed this often. */
const RESTART = { attempts: 100, windowMs: 10_000, backoffMs: 50, backoffMsMax: 500 }
const DESIRED: Readonly<Record<string, number>> = { shop: 3, desk: 2, clock: 2 }

function service(name: string): ServiceFiles {
  return {
    'manifest.json': { name, version: '1.0.0', restart: RESTART },
    'main.js': `
      import { defineService, method } from 'p2p-core/service'
      export default defineService({
        name: '${name}', version: '1.0.0', description: 'Answers',
        methods: { who: method({ description: 'Its process', public: true, handler: () => process.pid }) },
      })`,
  }
}

/** A program that spawns a child process. */
const CLOCK: ServiceFiles = {
  'manifest.json': {
    name: 'clock',
    version: '1.0.0',
    kind: 'exec',
    restart: RESTART,
    exec: { command: 'sh', args: ['-c', 'sleep 77777 & wait'] },
  },
}

export function killAtRandom(options: KillsOptions): Promise<KillsResult> {
  const { kills, seed, command, onProgress = () => {} } = options
  return withCleanup(async (cleanup) => {
    const cluster = new LiveCluster(cleanup, { workers: WORKERS, command })
    await cluster.start()
    const placement = { labels: { role: 'worker' } }
    for (const [name, count] of Object.entries(DESIRED)) {
      await cluster.deploy(name, name === 'clock' ? CLOCK : service(name), { count, placement, healthy_ms: 200 })
    }
    await Promise.all(Object.keys(DESIRED).map((name) => cluster.rolledOut(name)))
    const random = new SimulatedRandom(seed)
    let killedWorkers = 0
    let killedServices = 0
    while (killedWorkers + killedServices < kills) {
      const isWorker = random.float() < 1 / WORKER_EVERY
      const victims = isWorker ? WORKERS.map((name) => cluster.pid(name)) : await cluster.serviceProcesses()
      const victim = victims[Math.floor(random.float() * victims.length)]
      // A process that has already exited does not count as a kill.
      if (victim !== undefined && killed(victim)) {
        if (isWorker) killedWorkers++
        else killedServices++
        const done = killedWorkers + killedServices
        if (done % PROGRESS_EVERY === 0) onProgress(`${done} of ${kills} killed, ${killedWorkers} of them workers`)
      }
      // The delay is often short enough for the next kill to hit a process during startup.
      await pause(random.float() * PAUSE_MS_MAX)
    }
    const outcome = await settle(cluster)
    const crashes = cluster.crashes().map((name) => `${name} exited by itself`)
    return {
      ...outcome,
      killedWorkers,
      killedServices,
      faults: [...outcome.faults, ...crashes],
      output: cluster.output(),
    }
  })
}

/**
 * Waits until every check for {@link STEADY_MS} has found the desired state. One check proves nothing: the coordinator's reports and the
 * processes of a worker that has just been killed can still match, and a worker may not yet have started the instances that stand in for another's.
 */
async function settle(cluster: LiveCluster): Promise<Pick<KillsResult, 'faults' | 'settledMs'>> {
  const beginMs = performance.now()
  let settledMs: number | undefined
  for (;;) {
    await pause(POLL_MS)
    const elapsedMs = performance.now() - beginMs
    const faults = await faultsOf(cluster)
    settledMs = faults.length === 0 ? (settledMs ?? elapsedMs) : undefined
    if (settledMs === undefined ? elapsedMs >= WAIT_MS_MAX : elapsedMs - settledMs >= STEADY_MS)
      return { faults, settledMs }
  }
}

/** Returns every difference from the desired state. */
async function faultsOf(cluster: LiveCluster): Promise<string[]> {
  const running = await instancesOf(cluster)
  const faults: string[] = []
  for (const [name, wanted] of Object.entries(DESIRED)) {
    const here = [...running.keys()].filter((instance) => instance.includes(`:${name}#`)).sort()
    if (here.length !== wanted) faults.push(`${name}: ${here.length} running, expected ${wanted} (${here.join(', ')})`)
    let told: string[]
    try {
      const { instances } = await cluster.status(name)
      told = instances
        .filter(({ state }) => state === 'running')
        .map(({ node_id: nodeId, id }) => `${nodeId}:${id}`)
        .sort()
    } catch (error) {
      faults.push(`${name}: the coordinator is not responding: ${String(error)}`)
      continue
    }
    if (told.join() !== here.join())
      faults.push(`${name}: ${here.join(', ')} running, but the coordinator reports ${told.join(', ')}`)
  }
  for (const name of [COORDINATOR, ...WORKERS]) {
    const family = new Set(await familyOf(cluster.pid(name)))
    for (const [instance, pids] of running) {
      const strangers = instance.startsWith(`${name}:`) ? pids.filter((pid) => !family.has(pid)) : []
      if (strangers.length > 0) faults.push(`${instance}: ${strangers.join(', ')} left behind by an earlier node`)
    }
    const zombies = zombiesOf(cluster.pid(name))
    if (zombies > 0) faults.push(`${name} has ${zombies} zombie processes`)
  }
  return faults
}

/** Returns the PIDs of each instance, keyed by node and instance, such as `w1:shop#2`. */
async function instancesOf(cluster: LiveCluster): Promise<Map<string, number[]>> {
  const found = new Map<string, number[]>()
  for (const name of [COORDINATOR, ...WORKERS]) {
    for (const pid of await cluster.serviceProcesses(name)) {
      const instance = `${name}:${markOf(pid)?.split('#').slice(1).join('#')}`
      found.set(instance, [...(found.get(instance) ?? []), pid])
    }
  }
  return found
}

function markOf(pid: number): string | undefined {
  const prefix = `${MARK_VARIABLE}=`
  try {
    const environment = readFileSync(`/proc/${pid}/environ`, 'utf8').split('\0')
    return environment.find((entry) => entry.startsWith(prefix))?.slice(prefix.length)
  } catch {
    return undefined
  }
}

/** Counts the children that have exited but have not been reaped. */
function zombiesOf(parent: number): number {
  return readdirSync('/proc').filter((name) => {
    try {
      const stat = readFileSync(`/proc/${name}/stat`, 'utf8')
      const [state, parentPid] = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
      return state === 'Z' && Number(parentPid) === parent
    } catch {
      return false
    }
  }).length
}

function killed(pid: number): boolean {
  try {
    return process.kill(pid, 'SIGKILL')
  } catch {
    // The process has already exited.
    return false
  }
}
