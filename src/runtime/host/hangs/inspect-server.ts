import { tryChild } from '../../../platform/os/index.ts'
import type { InstanceRun, RunContainer } from '../../drivers/instance-run.ts'
import { familyOf } from '../../processes/linux-processes.ts'
import { type KernelSocket, TCP_STATES, tcpSocketsAround } from '../../processes/listening-ports.ts'
import type { ThreadActivity, InspectedServer } from '../../supervision/hang-verdict.ts'
import { type ListedProcess, LISTING_BYTES_MAX, LISTING_SCRIPT, parseListing } from './process-listing.ts'

/** These runtimes handle requests on their main thread. Their other threads say nothing about it. */
const EVENT_LOOP_RUNTIME = /\/(node|nodejs|bun|deno)\b[^/]*$/
/** The kernel functions behind poll, select, connect and a blocking read or write of a socket, but not epoll. */
const SOCKET_WAIT = /^(do_(sys_)?poll|do_select|core_sys_select|poll_schedule|wait_woken|sk_|inet_|tcp_|unix_)/
const CHILD_WAIT = /^(do_wait|kernel_wait)/
/** If several apply to a server's threads, the first one counts. */
const PRECEDENCE: readonly ThreadActivity[] = ['waiting', 'sleeping', 'running', 'stopped', 'locked']

/**
 * Asks the kernel what a program's HTTP server is doing.
 * @param port as the program sees it
 * @returns undefined if that cannot be determined
 */
export async function inspectServer(
  { pid, container }: Pick<InstanceRun, 'pid' | 'container'>,
  port: number,
  signal: AbortSignal,
): Promise<InspectedServer | undefined> {
  if (pid === undefined || process.platform !== 'linux') return undefined

  let processes = await listFamily(pid, signal)
  if (container && processes.some(isHidden)) {
    const inside = await listInside(container, signal).catch(() => [])
    if (inside.length > 0) processes = inside
  }
  if (processes.length === 0) return undefined

  const inodes = new Set(processes.flatMap(({ socketInodes }) => socketInodes))
  const isAnyHidden = processes.some(isHidden)
  const sockets = await tcpSocketsAround(pid, ({ inode }) => inodes.has(inode) || (isAnyHidden && inode !== '0'))
  return describeServer(processes, sockets, port)
}

function isHidden({ executable, threads, pid }: ListedProcess): boolean {
  return executable === undefined && threads.get(pid)?.state !== 'Z'
}

async function listFamily(pid: number, signal: AbortSignal): Promise<ListedProcess[]> {
  const directories = (await familyOf(pid)).map((member) => `/proc/${member}`)
  const options = { signal, maxBuffer: LISTING_BYTES_MAX }
  const { error, stdout } = await tryChild('/bin/sh', ['-c', LISTING_SCRIPT, 'sh', ...directories], options)
  return error ? [] : parseListing(stdout)
}

/** A node that does not run as root cannot inspect the processes of a container's user from outside. */
async function listInside(container: RunContainer, signal: AbortSignal): Promise<ListedProcess[]> {
  let text = ''
  await container.run({
    command: 'sh',
    args: ['-c', LISTING_SCRIPT],
    ports: {},
    signal,
    takeOutput(stdout, stderr) {
      stderr.resume()
      stdout.on('data', (chunk: Buffer) => {
        if (text.length <= LISTING_BYTES_MAX) text += chunk.toString()
      })
    },
  })
  return text.length > LISTING_BYTES_MAX ? [] : parseListing(text)
}

function describeServer(
  processes: readonly ListedProcess[],
  sockets: readonly KernelSocket[],
  port: number,
): InspectedServer | undefined {
  const listeningPorts = new Set(sockets.filter(isListener).map((socket) => socket.port))
  if (!listeningPorts.has(port)) return undefined

  const inbound = sockets.filter((socket) => socket.port === port)
  const accepted = inbound.filter((socket) => !isListener(socket))
  const workers = workersAmong(processes, inbound)
  const activities = new Set(workers.flatMap((worker) => activitiesOf(worker, accepted)))

  return {
    activity: PRECEDENCE.find((activity) => activities.has(activity)) ?? 'sleeping',
    cpuMs: workers.reduce((sum, { cpuMs }) => sum + cpuMs, 0),
    hasUnreadRequests: inbound.some(isUnread),
    connections: accepted.map(({ inode, state }) => ({ id: inode, isAbandoned: state === TCP_STATES.closeWait })),
    hasDependencies: sockets.some((socket) => !listeningPorts.has(socket.port)),
  }
}

function isListener({ state }: KernelSocket): boolean {
  return state === TCP_STATES.listening
}

/** The end of a connection counts as one byte in its queue. */
function isUnread({ state, receiveQueue }: KernelSocket): boolean {
  return receiveQueue > (state === TCP_STATES.closeWait ? 1 : 0)
}

/** Leaves out wrappers such as npm, which do not have the port, and masters, which only pass it to their children. */
function workersAmong(processes: readonly ListedProcess[], inbound: readonly KernelSocket[]): ListedProcess[] {
  const inodes = new Set(inbound.map(({ inode }) => inode))
  const holders = processes.filter(({ socketInodes }) => socketInodes.some((inode) => inodes.has(inode)))
  const candidates = [...holders, ...processes.filter(isHidden)]

  const parents = new Set(candidates.map(({ parent }) => parent))
  return candidates.filter(({ pid }) => !parents.has(pid))
}

function activitiesOf(worker: ListedProcess, accepted: readonly KernelSocket[]): ThreadActivity[] {
  const { pid, executable = '', threads } = worker
  const isEventLoop = EVENT_LOOP_RUNTIME.test(executable)
  const hasQueue = accepted.filter(isUnread).length > 1

  return [...threads].flatMap(([id, { state, waitChannel }]): ThreadActivity | [] => {
    if (isEventLoop && id !== pid) return []
    if (state === 'T') return 'stopped'
    if (state === 'R') return 'running'
    if (state === 'D' || state === 't') return 'waiting'
    if (waitChannel.includes('futex')) return 'locked'

    // The main thread of a threaded server waits for connections. If nobody reads them, the other threads are the reason.
    if (id === pid && threads.size > 1 && !isEventLoop) return hasQueue ? [] : 'sleeping'
    return SOCKET_WAIT.test(waitChannel) || CHILD_WAIT.test(waitChannel) ? 'waiting' : 'sleeping'
  })
}
