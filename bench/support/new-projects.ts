/* Projects with the shortest file that works: how long a power cut interrupts them, and what they cost while idle. */
import { loadavg } from 'node:os'
import { setTimeout as pause } from 'node:timers/promises'
import type { ApiDeploymentStatus } from '../../src/api/types.ts'
import { eventually } from '../../test/e2e/support/node-process.ts'
import type { Ledger } from '../../test/faults/support/copies/ledger.ts'
import { type Machines, NODES, processesOn } from '../../test/faults/support/copies/machines.ts'
import { usageWithChildren } from '../real-cluster/process-usage.ts'

const RETRY_MS = 500
const REQUEST_MS_MAX = 15_000
const OUTAGE_MS_MAX = 120_000
const PAUSE_MS = 10_000
const QUIET = { load: 3, waitMsMax: Number(process.env['P2P_BENCH_QUIET_SECONDS'] ?? 180) * 1_000 }

/** Sends one write through a gateway, and resolves with whether it was stored. */
type Write = (project: Ledger, gateway: string) => Promise<boolean>

/** Each kind is timed separately in every cut. */
const WRITES: Record<string, Write> = {
  'form post': async (project, gateway) => (await project.append(gateway, REQUEST_MS_MAX)).response === 'confirmed',
}

/**
 * Cuts the leader's machine and that of the first project's app in turn. That project's primary is moved there first.
 * @returns for each kind of write, the seconds from each cut until every project had stored one
 */
export async function timeCuts(
  machines: Machines,
  projects: readonly Ledger[],
  rounds: number,
): Promise<Map<string, number[]>> {
  const results = new Map(Object.keys(WRITES).map((kind) => [kind, [] as number[]]))
  const first = projects[0] as Ledger
  for (let round = 0; round < rounds; round++) {
    const leader = await machines.leader()
    const before = await placesOf(machines, first)
    const lost = round % 2 === 0 ? before.app : leader
    if (before.primary !== lost) await machines.run('db', 'switchover', first.database, '--to', lost)

    const places = []
    for (const project of projects) places.push(await placesOf(machines, project))
    const primaries = places.filter(({ primary }) => primary === lost).length
    const apps = places.filter(({ app }) => app === lost).length
    const roles = `${lost === leader ? 'the leader, ' : ''}primaries: ${primaries}, apps: ${apps}`

    const load = await untilQuiet()
    const cutMs = performance.now()
    const repair = machines.faults['power cut'](lost)
    const gateways = NODES.filter((nodeId) => nodeId !== lost)
    const timings = Object.entries(WRITES).map(async ([kind, write]) => {
      await Promise.all(projects.map((project) => untilStored(write, project, gateways)))
      const seconds = (performance.now() - cutMs) / 1_000
      results.get(kind)?.push(seconds)
      console.log(
        `  Cut ${lost} (${roles}): ${kind} after ${seconds.toFixed(1)} s, at load ${load.toFixed(1)} before the cut`,
      )
    })
    await Promise.all(timings)
    await repair()
  }
  return results
}

/** Waits for the clones and backups that follow a repair. @returns the load average */
export async function untilQuiet(): Promise<number> {
  const load = (): number => loadavg()[0] ?? 0
  for (let waitedMs = 0; waitedMs < QUIET.waitMsMax && load() >= QUIET.load; waitedMs += RETRY_MS) await pause(RETRY_MS)
  return load()
}

/** Waits until the project is complete again. */
async function placesOf(machines: Machines, project: Ledger): Promise<{ primary: string; app: string }> {
  const primary = await project.whole()
  const web = await eventually(
    () => machines.get<ApiDeploymentStatus>(`/api/deployments/${project.name}-web`),
    (status) => status?.healthy === 1 && status.instances.length === 1,
  )
  await project.untilWritable(primary)
  return { primary, app: web?.instances[0]?.node_id as string }
}

/** Sends writes at a fixed rate, however long earlier ones take. */
async function untilStored(write: Write, project: Ledger, gateways: readonly string[]): Promise<void> {
  const stored = Promise.withResolvers<true>()
  for (let sent = 0; sent * RETRY_MS < OUTAGE_MS_MAX; sent++) {
    const gateway = gateways[sent % gateways.length] as string
    void write(project, gateway).then((isStored) => isStored && stored.resolve(true))
    if (await Promise.race([stored.promise, pause(RETRY_MS, false)])) return
  }
  throw new Error(`${project.name} stored nothing within ${OUTAGE_MS_MAX / 1_000} s of the cut`)
}

/** Returns the CPU use of all processes on all machines, in percent of a core, and prints it by program. */
export async function idlePercent(machines: Machines, durationMs: number): Promise<number> {
  await pause(PAUSE_MS)
  const before = cpuMsByProgram(machines)
  await pause(durationMs)

  let total = 0
  for (const [program, ms] of cpuMsByProgram(machines)) {
    const percent = (100 * (ms - (before.get(program) ?? 0))) / durationMs
    if (percent >= 0.05) console.log(`  ${program}: ${percent.toFixed(1)} %`)
    total += percent
  }
  return total
}

function cpuMsByProgram(machines: Machines): Map<string, number> {
  const sums = new Map<string, number>()
  const add = (name: string, ms: number): unknown => sums.set(name, (sums.get(name) ?? 0) + ms)
  for (const pid of NODES.flatMap((nodeId) => processesOn(machines.hostOf(nodeId)))) {
    const { program, ownMs, childrenMs } = usageWithChildren(pid)
    add(program, ownMs)
    add(`exited children of ${program}`, childrenMs)
  }
  return sums
}
