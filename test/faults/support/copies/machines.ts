/* Three machines, each a coordinator and a gateway with its own network, disk and container engine, and the faults that they can have. */
import { startEngine, startEngineOn } from '../../../e2e/support/engine.ts'
import assert from 'node:assert/strict'
import { execFile, execFileSync } from 'node:child_process'
import { appendFileSync, readFileSync, rmSync, statfsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { promisify } from 'node:util'
import { RESTIC } from '../../../../scripts/parts.ts'
import type { ApiCoordinators } from '../../../../src/api/types.ts'
import { startCluster } from '../../../e2e/support/cluster.ts'
import { makeMachines, type TestMachine } from '../../../e2e/support/namespaces.ts'
import { getJson, signIn } from '../../../e2e/support/node-api.ts'
import { type Cleanup, eventually, makeHome, p2p, p2pRunner } from '../../../e2e/support/node-process.ts'
import { PowerCutDisk } from '../../../support/power-cut-disk.ts'
import type { Image } from '../round-trip/database.ts'
import { installServer } from '../round-trip/place.ts'
import { mount } from '../scenario.ts'
import { EFFECTS, type FaultName } from './rounds.ts'

export const NODES = ['a', 'b', 'c']
const DISK_SIZE = 'size=6g'
const SLACK_BYTES = 64 * 2 ** 20
/** Enough for one more segment of PostgreSQL's log, but not for a clone. */
const SMALL_DISK_FREE_BYTES = 24 * 2 ** 20
const SHUTDOWN_MS_MAX = 120_000
const SERVERS = /^(postgres|redis-server|valkey-server|garage)$/

export type Machines = Awaited<ReturnType<typeof startMachines>>
export type Repair = () => unknown

/**
 * @param options.hasSmallDisks whether the disks can be filled. Those are in memory, so a benchmark must not use them
 * @param options.losesUnsynced whether a power cut discards what has not been synced. Such disks cannot be filled
 * @param options.prepareHome runs before the nodes start. They all have its `dist/services`
 */
export async function startMachines(
  cleanup: Cleanup,
  images: readonly Pick<Image, 'folders' | 'env'>[],
  {
    hasEngines = true,
    hasSmallDisks = true,
    losesUnsynced = false,
    prepareHome = (_directory: string): void => {},
  } = {},
) {
  const engine = await startEngine('docker')
  images.forEach(installServer)
  const home = makeHome(cleanup)
  prepareHome(home.directory)
  const [laptop, ...hosts] = makeMachines(cleanup, NODES.length + 1) as [TestMachine, ...TestMachine[]]
  const hostOf = (nodeId: string) => hosts[NODES.indexOf(nodeId)] as TestMachine
  const realDisks = new Map(losesUnsynced ? NODES.map((id) => [id, new PowerCutDisk(cleanup)]) : [])
  const otherDisk = (id: string): string =>
    hasSmallDisks ? mount(cleanup, '-t', 'tmpfs', '-o', DISK_SIZE, 'tmpfs') : join(home.directory, id)
  const diskOf = Object.fromEntries(NODES.map((id) => [id, realDisks.get(id)?.path ?? otherDisk(id)]))
  const [a, b, c] = await Promise.all(
    NODES.map(async (nodeId) => {
      const own =
        hasEngines && (await startEngineOn(hostOf(nodeId).name, join(mount(cleanup, '-t', 'tmpfs', 'tmpfs'), 'engine')))
      return {
        state_directory: diskOf[nodeId],
        rate_limit_enabled: false,
        ...(own && { container_engine: `unix://${own.socketPath}` }),
      }
    }),
  )
  const { PATH = '', LD_LIBRARY_PATH } = images[0]?.env ?? {}
  const env = {
    PATH: [RESTIC.oldest, PATH, process.env['PATH']].join(':'),
    ...(LD_LIBRARY_PATH && { LD_LIBRARY_PATH }),
  }
  const cluster = await startCluster(cleanup, home, {
    coordinatorId: 'a',
    config: { ...a },
    workers: { b: { ...b }, c: { ...c } },
    start: { env },
    machines: Object.fromEntries(NODES.map((nodeId) => [nodeId, hostOf(nodeId)])),
  })
  cleanup.after(() => hosts.forEach((host) => signal(processesOn(host), 'SIGKILL')))
  const cli = { cwd: home.directory, prefix: laptop.prefix, env: { DOCKER_HOST: `unix://${engine.socketPath}` } }
  const run = p2pRunner({ ...cli, includesStderr: true })
  await run('login', `https://${hostOf('a').address}:${cluster.port}`, '--credential-file', cluster.operatorFile)
  await run('coordinators', 'add', 'b', 'c')
  await run('gateways', 'add', ...NODES)

  const urlOf = (nodeId: string): string => `https://${hostOf(nodeId).controlAddress}:${cluster.ports[nodeId]}`
  const atAny = <T>(ask: (url: string) => Promise<T>): Promise<T | undefined> =>
    Promise.race([
      Promise.any(NODES.map((nodeId) => ask(urlOf(nodeId)))).catch(() => undefined),
      new Promise<undefined>((resolve) => setTimeout(resolve, 5_000, undefined).unref()),
    ])
  let login = await signIn(urlOf('a'), cluster.operatorFile)
  /** @returns undefined while there is no leader */
  const get = async <Body>(path: string): Promise<Body | undefined> => {
    const body = await atAny((url) => getJson<Body>({ ...login, url }, path))
    if (body === undefined) login = (await atAny((url) => signIn(url, cluster.operatorFile))) ?? login
    return body
  }
  const heal = (): void => hosts.forEach((host) => host.filter())
  const isolated = new Set<string>()
  const applyPartitions = (): void => {
    const drops = [...isolated].map((nodeId) => `ip saddr ${hostOf(nodeId).address} drop`)
    for (const nodeId of NODES) hostOf(nodeId).filter(...(isolated.has(nodeId) ? ['drop'] : drops))
  }
  const freeze = (pids: number[]): Repair => {
    signal(pids, 'SIGSTOP')
    return () => signal(pids, 'SIGCONT')
  }
  const earlierLogs: Record<string, string> = {}
  const logOf = (nodeId: string): string =>
    `${earlierLogs[nodeId] ?? ''}${cluster.nodes[nodeId]?.output()}`.replace(/^.*\| Requests .*\n/gm, '').slice(-30_000)
  const off = new Set<string>()
  const cutDisks = (nodeIds: readonly string[]): void =>
    PowerCutDisk.cut(...nodeIds.flatMap((nodeId) => realDisks.get(nodeId) ?? []))
  const cutPower = (nodeId: string, whileOff = (): void => {}): Repair => {
    // Otherwise the others could hear what the machine does with a failed disk.
    hostOf(nodeId).setLink('eth0', 'down')
    cutDisks([nodeId])
    powerOff(hostOf(nodeId))
    off.add(nodeId)
    return async () => {
      await cluster.nodes[nodeId]?.exited
      realDisks.get(nodeId)?.switchOn()
      whileOff()
      earlierLogs[nodeId] = logOf(nodeId)
      off.delete(nodeId)
      hostOf(nodeId).setLink('eth0', 'up')
      await cluster.launch(nodeId).ready()
    }
  }
  /** Like systemd, this signals only the node, and kills what is left after it has exited. */
  const shutDown = async (nodeId: string): Promise<Repair> => {
    const late = pause(SHUTDOWN_MS_MAX, 'it is still running', { ref: false })
    assert.equal(await Promise.race([cluster.nodes[nodeId]?.stop(), late]), 0, `${nodeId} did not shut down cleanly`)
    return cutPower(nodeId)
  }
  const shrinkDisk = (nodeId: string, freeBytes: number): (() => void) => {
    const disk = diskOf[nodeId] as string
    const { blocks, bfree, bsize } = statfsSync(disk)
    execFileSync('mount', ['-o', `remount,size=${(blocks - bfree) * bsize + freeBytes}`, disk])
    return () => void execFileSync('mount', ['-o', `remount,${DISK_SIZE}`, disk])
  }

  /** Each starts a fault, and returns its repair. */
  const faults = {
    'power cut': (nodeId: string) => cutPower(nodeId),
    'emptied disk': (nodeId: string) =>
      cutPower(
        nodeId,
        () =>
          void execFileSync('sh', [
            '-c',
            'rm -rf "$0"/services/*-db/data "$0"/services/*-files/data',
            diskOf[nodeId] as string,
          ]),
      ),
    'clean shutdown': shutDown,
    async 'shutdown of all machines'(): Promise<Repair> {
      const starts = await Promise.all(NODES.filter((nodeId) => !off.has(nodeId)).map(shutDown))
      return () => Promise.all(starts.map((start) => start()))
    },
    partition(nodeId: string): Repair {
      isolated.add(nodeId)
      applyPartitions()
      return () => {
        isolated.delete(nodeId)
        applyPartitions()
      }
    },
    'one-way partition'(nodeId: string): Repair {
      hostOf(nodeId).filter('drop')
      return heal
    },
    'frozen machine': (nodeId: string) => freeze(processesOn(hostOf(nodeId))),
    'frozen server': (nodeId: string) => freeze(processesOn(hostOf(nodeId), SERVERS)),
    async 'crashed server'(nodeId: string): Promise<Repair> {
      const pids = await eventually(
        async () => processesOn(hostOf(nodeId), SERVERS),
        ({ length }) => length > 0,
      )
      signal(pids, 'SIGKILL')
      return () => {}
    },
    'slow link': (nodeId: string): Repair => hostOf(nodeId).throttle('2mbit'),
    'small disk': (nodeId: string): Repair => shrinkDisk(nodeId, SMALL_DISK_FREE_BYTES),
    async 'full disk'(nodeId: string): Promise<Repair> {
      const filler = join(diskOf[nodeId] as string, 'filler')
      const grow = shrinkDisk(nodeId, SLACK_BYTES)
      await promisify(execFile)('cp', ['--sparse=never', '/dev/zero', filler]).catch(() => {})
      return () => {
        rmSync(filler)
        grow()
      }
    },
  }

  /** Asks the kernel whether a fault that can overlap with another is in effect. */
  const has = (fault: FaultName, nodeId: string): boolean => {
    const host = hostOf(nodeId)
    if (EFFECTS[fault] === 'off') return processesOn(host).length === 0
    if (fault === 'slow link') return host.isThrottled()
    if (fault === 'partition')
      return /^\s*drop$/m.test(execFileSync('ip', [...host.prefix.slice(1), 'nft', 'list', 'ruleset']).toString())
    const { bfree, bsize } = statfsSync(diskOf[nodeId] as string)
    return bfree * bsize < 2 ** 30
  }

  return {
    engine,
    cli,
    run,
    get,
    faults,
    has,
    hostOf,
    diskOf,
    /** Cuts the power of several machines at the same moment. */
    cutAll(nodeIds = NODES): Repair {
      cutDisks(nodeIds)
      const starts = nodeIds.map((nodeId) => cutPower(nodeId))
      return () => Promise.all(starts.map((start) => start()))
    },
    /** @returns a function that loses every machine with its disk, and restores this backup on `a` as docs/reference/recovery.md says */
    async backUpCoordinator(): Promise<() => Promise<void>> {
      const config = cluster.files['a'] as string
      const { recoveryKey } = await cluster.coordinator.event('vault-created')
      const onA = p2pRunner({ ...cli, prefix: hostOf('a').prefix, env: { P2P_RECOVERY_KEY: recoveryKey } })
      await p2pRunner({ ...cli, prefix: hostOf('a').prefix })('storage', 'backup', 'saved.vault', '--config', config)

      return async () => {
        for (const nodeId of NODES) cutPower(nodeId)
        await Promise.all(NODES.map(async (nodeId) => cluster.nodes[nodeId]?.exited))
        const disk = join(home.directory, 'new-disk')
        writeFileSync(config, readFileSync(config, 'utf8').replace(diskOf['a'] as string, disk))
        appendFileSync(config, 'plot_file: new-plot\n')
        await onA('storage', 'restore', 'saved.vault', '--config', config)
        await onA('storage', 'rekey', '--new-plot', 'new-plot', '--config', config)

        hostOf('a').setLink('eth0', 'up')
        const { operatorFile = '' } = await cluster.launch('a').ready()
        await run('login', `https://${hostOf('a').address}:${cluster.port}`, '--credential-file', operatorFile)
      }
    },
    /** Sends SIGTERM to every process of a machine at once, and switches it off when its node has exited. */
    async terminateAll(nodeId: string): Promise<Repair> {
      signal(processesOn(hostOf(nodeId)), 'SIGTERM')
      await cluster.nodes[nodeId]?.exited
      return cutPower(nodeId)
    },
    /** Runs a command that may fail. */
    attempt: (...args: string[]) => p2p(args, cli),
    /** Waits until the coordinators tolerate a failure. */
    async leader(): Promise<string> {
      const view = await eventually(
        () => get<ApiCoordinators>('/api/coordinators'),
        (found) =>
          found?.failures_tolerated === 1 && found.coordinators.every(({ state }) => /leader|standby/.test(state)),
      )
      return view?.leader as string
    },
    logs: () => NODES.map((nodeId) => `# ${nodeId}\n${logOf(nodeId)}`).join('\n'),
  }
}

/** Takes the link down first, so that no peer learns of it from a closed connection. */
export function powerOff(host: TestMachine): void {
  host.setLink('eth0', 'down')
  for (const name of ['SIGSTOP', 'SIGKILL'] as const) signal(processesOn(host), name)
}

/** Lists the processes of a machine and of its containers, except for the engine itself. */
export function processesOn({ name }: TestMachine, command = /^(?!dockerd|containerd|docker-proxy|runc)/): number[] {
  const pids = new Set(execFileSync('ip', ['netns', 'pids', name], { encoding: 'utf8' }).match(/\d+/g))
  const all = [...execFileSync('ps', ['-eo', 'pid=,ppid=,comm='], { encoding: 'utf8' }).matchAll(/(\d+) +(\d+) (.*)/g)]
  for (const pid of pids) for (const [, child = '', parent] of all) if (parent === pid) pids.add(child)
  return all.flatMap(([, pid = '', , own = '']) => (pids.has(pid) && command.test(own) ? Number(pid) : []))
}

function signal(pids: readonly number[], name: NodeJS.Signals): void {
  for (const pid of pids) {
    try {
      process.kill(pid, name)
    } catch {
      // It has exited.
    }
  }
}
