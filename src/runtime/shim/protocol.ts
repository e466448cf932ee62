import type { Socket } from 'node:net'
import type { ChildExit } from '../../platform/os/index.ts'
import type { GuardedContainer } from '../containers/container-guard.ts'
import type { TlsIdentity } from '../processes/accept-tls.ts'
import type { StopRule } from '../processes/process-group.ts'

/*
 * The protocol between a node and its shim: one JSON object per line, on an abstract Unix socket. A shim keeps running through upgrades, so a
 * node must work with the shims of all earlier releases. Add requests and fields, and change none.
 */

/** Raise it with every addition, so that a node can tell what its shim supports. */
export const SHIM_VERSION = 3
/** The first version whose listeners accept TLS. */
export const SHIM_VERSION_WITH_TLS = 2
/** Tells the node process where its shim is, as `PID:SOCKET:TOKEN`. */
export const SHIM_VARIABLE = 'P2P_SHIM'
/** The shim always buffers this much output per stream, so a node must acknowledge before it holds as much. */
export const OUTPUT_BYTES_MIN = 128 * 1_024

export interface Launch {
  command: string
  args: readonly string[]
  cwd: string
  env: Readonly<Record<string, string>>
  stop: StopRule
  /** Owner of the output pipes. */
  owner?: { uid: number; gid: number } | undefined
  /** Paths without links, which the process receives as descriptors from `firstFd` on. */
  paths?: { list: readonly string[]; firstFd: number } | undefined
  /** If set, the process gets an IPC channel instead of output pipes, followed by the sockets of these bound ports. */
  ports?: readonly number[] | undefined
}

export interface HeldRunFacts {
  run: string
  /** Whatever the node has stored. The shim never reads it. */
  record: unknown
  pid?: number | undefined
  exit?: ChildExit | undefined
}

/** The requests that a node can send, with their parameters and results. */
export interface ShimRequests {
  /** Must come first. A shim that holds runs of another `owner` stops them and exits. */
  hello(params: { token: string; owner: string }): { version: number }
  /** Lists the runs, and starts sending their output from the last commit. `label` is the value that marks this shim's containers. */
  list(params: object): { runs: HeldRunFacts[]; label: string }
  /** Reports that the node has started. */
  ready(params: object): void
  /** Sets whether the runs continue when this node disconnects. */
  keep(params: { isKeeping: boolean }): void
  /** Asks for another node process once this one has exited. */
  restart(params: object): void
  spawn(params: { run: string; record: unknown; launch: Launch }): { pid: number }
  /** Reads a container's output, in place of any earlier connection. */
  attach(params: { run: string; record: unknown; socketPath: string; path: string; isTerminal: boolean }): void
  /** Names the containers to stop when the shim stops its runs or dies. */
  guard(params: GuardedContainer): void
  /** Replaces a run's record. A program that `isStopping` may leave processes behind, which the node then waits for. */
  note(params: { run: string; record: unknown; isStopping: boolean }): void
  /** Sends a message over a run's IPC channel. */
  send(params: { run: string; message: object }): void
  /** Reports that the first `bytes` sent since `list` are logged once the node's log has stored `position`. */
  acknowledge(params: { run: string; stream: number; bytes: number; position: number }): void
  /** Deletes the output that was acknowledged with a position up to this one. */
  commit(params: { position: number }): void
  /** Deletes a run once its output is committed. */
  release(params: { run: string }): void
  /** Holds exactly these ports, without accepting connections. */
  bind(params: { ports: readonly number[] }): void
  /**
   * Accepts connections at the first free port, unless a listener with this key exists. With `tls`, a connection is announced only after its
   * first bytes, and is decrypted if those ask for TLS. `refusal` is the response to connections beyond the limit.
   * @returns the port
   */
  listen(params: {
    key: string
    host: string
    ports: readonly number[]
    tls?: TlsIdentity | undefined
    refusal?: string | undefined
  }): number
  unlisten(params: { key: string }): void
  /** Joins a waiting connection to a local port, to which `prefix` is written first. */
  join(params: { connection: number; port: number; prefix?: string | undefined }): void
  refuse(params: { connection: number }): void
}

export type ShimMethod = keyof ShimRequests
export type ParamsOf<M extends ShimMethod> = Parameters<ShimRequests[M]>[0]

export interface ShimRequester {
  /** @throws {Error} with the message and the code of the shim's error */
  request<M extends ShimMethod>(method: M, params: ParamsOf<M>): Promise<ReturnType<ShimRequests[M]>>
  /** Sends a request without waiting for it. The shim handles requests in order. */
  send<M extends ShimMethod>(method: M, params: ParamsOf<M>): void
}

/** A request without an `id` gets no response. */
export interface ShimRequest {
  id?: number | undefined
  method: ShimMethod
  params: object
}

export type ShimEvent =
  | { type: 'response'; id: number; result?: unknown; error?: { message: string; code: string | undefined } }
  /** `text` has one character per byte. */
  | { type: 'output'; run: string; stream: number; text: string; atMs: number }
  /** No more output follows, unless the run is attached again. */
  | { type: 'drained'; run: string }
  | { type: 'exit'; run: string; exit: ChildExit }
  | { type: 'message'; run: string; message: unknown }
  | { type: 'connection'; key: string; connection: number; from: string | undefined }
  /** A listener has begun to refuse connections, because it has too many. */
  | { type: 'full'; key: string }
  /** A waiting connection has been closed. */
  | { type: 'closed'; connection: number }

export function writeMessage(socket: Socket, message: ShimRequest | ShimEvent): void {
  if (socket.writable) socket.write(`${JSON.stringify(message)}\n`)
}

export function readMessages(socket: Socket, onLine: (line: string) => void): void {
  let rest = ''
  socket.setEncoding('utf8').on('data', (text: string) => {
    const lines = text.split('\n')
    lines[0] = rest + lines[0]
    rest = lines.pop() as string
    for (const line of lines) if (!socket.destroyed) onLine(line)
  })
}
