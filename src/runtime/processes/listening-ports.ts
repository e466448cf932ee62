import { closeSync, existsSync, openSync, readSync } from 'node:fs'
import { readdir, readFile, readlink } from 'node:fs/promises'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { familyOf, statOf } from './linux-processes.ts'

const READ_BYTES = 64 * 1_024
const PAGES_PER_TURN = 32
export const TCP_STATES = { listening: '0A', closeWait: '08' } as const
/** State of a listening socket: TCP_LISTEN for TCP, and TCP_CLOSE for UDP. */
const WAITING = { tcp: TCP_STATES.listening, udp: '07' } as const
/** The wildcard and loopback addresses, as they appear in /proc/net/tcp and tcp6 on little-endian machines. */
const REACHED_HERE = /^(?:00000000|0100007F|0{32}|0{24}01000000)$/
/** 127.0.0.0/8, also when mapped to IPv6, and ::1. */
const LOOPBACK = /^(?:(?:0{16}FFFF0000)?[\dA-F]{6}7F|0{24}01000000)$/
/** 127.0.0.11, where Docker puts its DNS server in a container. */
const ENGINE_RESOLVER = '0B00007F'
/** Maximum number of open files to inspect per process. */
const FILES_MAX = 4_096

type Protocol = keyof typeof WAITING

/**
 * Whether a local program is listening on a port. Checks without connecting, because programs may log connections.
 * @returns false if no program is listening, or if this cannot be determined
 */
export async function isListening(port: number, protocol: Protocol = 'tcp'): Promise<boolean> {
  const sockets = await waitingSockets(protocol)
  return sockets.some((socket) => socket.port === port && REACHED_HERE.test(socket.address))
}

/** Returns the TCP and UDP ports on which anything listens at an address other than loopback. */
export async function portsBeyondLoopback(): Promise<Set<number>> {
  const sockets = [...(await waitingSockets('tcp')), ...(await waitingSockets('udp'))]
  return new Set(sockets.filter(({ address }) => !LOOPBACK.test(address)).map(({ port }) => port))
}

export interface ServerSocket extends Pick<KernelSocket, 'port' | 'inode'> {
  protocol: Protocol
}

/** Returns the sockets that wait for clients at an address other than loopback. A UDP socket at an ephemeral port counts as a client's. */
export async function serverSockets(): Promise<ServerSocket[]> {
  const range = await readFile('/proc/sys/net/ipv4/ip_local_port_range', 'utf8').catch(() => '')
  const [min = 32_768, max = 60_999] = range.match(/\d+/g)?.map(Number) ?? []

  const socketsFor = async (protocol: Protocol): Promise<ServerSocket[]> =>
    (await waitingSockets(protocol))
      .filter(({ address, port }) => !LOOPBACK.test(address) && (protocol === 'tcp' || port < min || port > max))
      .map(({ port, inode }) => ({ protocol, port, inode }))
  return [...(await socketsFor('tcp')), ...(await socketsFor('udp'))]
}

/** Returns the ports on which a process and its descendants listen, in ascending order. Empty if they cannot be determined. */
export async function portsOf(pid: number): Promise<number[]> {
  const own = new Set((await Promise.all((await familyOf(pid)).map(socketsOf))).flat())
  const sockets = await waitingSockets('tcp')
  return [...new Set(sockets.filter(({ inode }) => own.has(inode)).map(({ port }) => port))].sort((a, b) => a - b)
}

/**
 * Returns the ports that are open in a container's network namespace.
 * @returns undefined if /proc does not show the process
 */
export async function listenersInside(
  pid: number,
  protocol: Protocol,
): Promise<{ reachable: number[]; loopback: number[] } | undefined> {
  if (!(await statOf(pid))) return undefined
  const all = await waitingSockets(protocol, `/proc/${pid}`)
  const sockets = all.filter(({ address }) => address !== ENGINE_RESOLVER)
  const ports = (isLoopback: boolean): number[] => [
    ...new Set(sockets.filter(({ address }) => LOOPBACK.test(address) === isLoopback).map(({ port }) => port)),
  ]
  return { reachable: ports(false), loopback: ports(true) }
}

/** Returns some of the TCP sockets in the network namespace of a process. The table is read in parts, because it can be long. */
export async function tcpSocketsAround(
  pid: number,
  isWanted: (socket: KernelSocket) => boolean,
): Promise<KernelSocket[]> {
  const sockets: KernelSocket[] = []
  // A kernel without IPv6 lacks the second table.
  for (const path of [`/proc/${pid}/net/tcp`, `/proc/${pid}/net/tcp6`].filter(existsSync)) {
    for await (const page of readSockets(path)) sockets.push(...page.filter(isWanted))
  }
  return sockets
}

async function* readSockets(path: string): AsyncGenerator<KernelSocket[]> {
  let rest = ''
  for await (const part of readPages(path)) {
    const lines = `${rest}${part}`.split('\n')
    rest = lines.pop() ?? ''
    yield lines.map(parseSocket).filter(({ port }) => port > 0)
  }
}

/** The kernel returns one page, or about 27 sockets, for each read. A turn of the event loop for each would take a busy node many seconds. */
async function* readPages(path: string): AsyncGenerator<string> {
  const buffer = Buffer.alloc(READ_BYTES)
  const fd = openSync(path, 'r')
  try {
    for (let page = 1; ; page++) {
      const length = readSync(fd, buffer)
      if (length === 0) return

      yield buffer.toString('latin1', 0, length)
      if (page % PAGES_PER_TURN === 0) await nextTurn()
    }
  } finally {
    closeSync(fd)
  }
}

export interface KernelSocket {
  /** Hexadecimal, as the kernel writes it. */
  address: string
  port: number
  inode: string
  state: string
  /** Unread bytes or, for a listening socket, connections that have not been accepted. */
  receiveQueue: number
}

async function waitingSockets(protocol: Protocol, proc = '/proc'): Promise<KernelSocket[]> {
  const paths = [`${proc}/net/${protocol}`, `${proc}/net/${protocol}6`]
  // The process may have exited, and a kernel without IPv6 lacks the second table.
  const tables = await Promise.all(paths.map((path) => waitingSocketsIn(path, protocol).catch(() => [])))
  return tables.flat()
}

async function waitingSocketsIn(path: string, protocol: Protocol): Promise<KernelSocket[]> {
  const sockets: KernelSocket[] = []
  for await (const page of readSockets(path)) {
    const waiting = page.filter(({ state }) => state === WAITING[protocol])
    sockets.push(...waiting)

    // Linux lists listening sockets first (net/ipv4/tcp_ipv4.c), and a busy machine has many others.
    if (protocol === 'tcp' && waiting.length < page.length) break
  }
  return sockets
}

function parseSocket(line: string): KernelSocket {
  const [, local = '', , state = '', queues = '', , , , , inode = ''] = line.trim().split(/\s+/)
  const [address = '', port = ''] = local.split(':')
  const [, received = ''] = queues.split(':')
  return { address, port: Number.parseInt(port, 16), inode, state, receiveQueue: Number.parseInt(received, 16) }
}

/** Inodes of the sockets that a process has open. */
export async function socketsOf(pid: number): Promise<string[]> {
  const directory = `/proc/${pid}/fd`
  const files = await readdir(directory).catch(() => [])
  const targets = await Promise.all(
    files.slice(0, FILES_MAX).map((file) => readlink(`${directory}/${file}`).catch(() => '')),
  )
  return targets.flatMap((target) => /^socket:\[(\d+)\]$/.exec(target)?.[1] ?? [])
}
