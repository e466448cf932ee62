import { Socket } from 'node:net'
import { isMainThread, type MessagePort, parentPort, workerData } from 'node:worker_threads'
import { freeBuffersEarly, lastKnown, saveMemoryWhileIdle, systemClock, systemRandom } from '../../platform/index.ts'
import {
  ChildRuntime,
  ChildChannel,
  type ChildReport,
  closeWithSocket,
  DROP_NET_ARGUMENT,
  dropNetPermission,
  loadModule,
  portPipe,
  portStream,
  readIntoSlabs,
  readPort,
  socketPipe,
} from '../../service/child/index.ts'

/** File descriptor of the connection between a node and a service's process. */
const LINK_FD = 3
/** File descriptor of the connection that carries HTTP traffic from gateways. */
const WEB_FD = 4
/** Time limit for sending the last log lines before the process exits. */
const EXIT_MS_MAX = 1_000

const residentBytes = lastKnown(() => process.memoryUsage.rss())
const heapBytes = lastKnown(() => process.memoryUsage().heapUsed)

/** Entry point of a service's process or thread, which the node controls through messages. */
export function runServiceHost(): void {
  if (isMainThread) {
    freeBuffersEarly()
    saveMemoryWhileIdle(systemClock)
  }
  const host = isMainThread ? hostOverSocket() : hostOverPort(parentPort as MessagePort)
  process.on('uncaughtException', (error) => host.crashed(error))
  process.on('unhandledRejection', (error) => host.rejected(error))
}

function hostOverSocket(): ChildRuntime {
  let channel: ChildChannel | undefined
  const onread = readIntoSlabs((bytes) => channel?.receive(bytes))
  const socket = new Socket({ fd: LINK_FD, readable: true, writable: true, onread })
  const openWebLink = (): Socket => new Socket({ fd: WEB_FD, readable: true, writable: true })
  let webLink: Socket | undefined
  if (process.argv.includes(DROP_NET_ARGUMENT)) {
    // Open the link now, because it cannot be opened once the network permission is dropped. Errors are ignored: they only mean that the node
    // has exited, which the main channel reports.
    webLink = openWebLink().on('error', () => {})
    dropNetPermission()
  }
  // The node handles Ctrl-C in a terminal; this process is stopped by SIGTERM.
  process.on('SIGINT', () => {})
  return new ChildRuntime({
    clock: systemClock,
    random: systemRandom,
    load: loadModule,
    openWebLink: () => webLink ?? openWebLink(),
    usage: () => usage(residentBytes()),
    connect(handlers) {
      const opened = new ChildChannel({ label: 'the node', pipe: socketPipe(socket), ...handlers })
      channel = opened
      closeWithSocket(socket, opened)
      process.on('exit', () => writeLastLines(opened.unsent as ChildReport[]))
      return opened
    },
    exit(code) {
      if (socket.destroyed || socket.writableFinished) process.exit(code)
      socket.once('finish', () => process.exit(code))
      socket.once('close', () => process.exit(code))
      systemClock.after(EXIT_MS_MAX, () => process.exit(code))
    },
  })
}

/**
 * When a service calls `process.exit`, writes its last log lines to stderr as JSON. The lines could be lost if they were sent over the socket:
 * when the node writes to a process that has exited, the node closes the socket without reading the remaining data.
 */
function writeLastLines(reports: readonly ChildReport[]): void {
  for (const report of reports) {
    if (report.type !== 'log') continue
    const { level, message, fields, traceId } = report
    process.stderr.write(`${JSON.stringify({ ...fields, traceId, level, message })}\n`)
  }
}

function hostOverPort(port: MessagePort): ChildRuntime {
  return new ChildRuntime({
    clock: systemClock,
    random: systemRandom,
    load: loadModule,
    openWebLink: () => portStream((workerData as { web: MessagePort }).web),
    usage: () => usage(heapBytes()),
    connect(handlers) {
      const pipe = portPipe(port, () => port.close())
      const channel = new ChildChannel({ label: 'the node', pipe, ...handlers })
      readPort(port, channel)
      process.on('exit', channel.flush)
      port.once('close', () => channel.ended('closed by the node'))
      return channel
    },
    exit: (code) => process.exit(code),
  })
}

function usage(memoryBytes: number): { memoryBytes: number; cpuMs: number } {
  const { user, system } = process.cpuUsage()
  return { memoryBytes, cpuMs: (user + system) / 1_000 }
}
