import { once } from 'node:events'
import { createServer, type Socket } from 'node:net'

/** Delivers signals to Node.js processes on Windows, where `process.kill` can only terminate a process. */
export interface SignalPipe {
  /** Node.js option that makes a process connect to the pipe. Contains no spaces or quotes, so it also works in NODE_OPTIONS. */
  readonly nodeOption: string
  hasListeners(): boolean
  /** Runs the signal's handlers in every connected process. A process without a handler exits. */
  send(signal: NodeJS.Signals): void
  /** Kills every connected process. So does the exit of this process. */
  close(): void
}

/**
 * Runs in the receiving process. Package managers ignore signals, because they would forward them by terminating their script. They exit
 * when the script does.
 */
const RECEIVER = `
import { connect } from 'node:net'
import { constants } from 'node:os'
import { isMainThread } from 'node:worker_threads'
const isManager = /(np[mx]-cli|yarn|pnpm)[.]c?js$/.test(process.argv[1] ?? '')
const take = (name) => isManager || process.emit(name, name) || process.exit(128 + constants.signals[name])
if (isMainThread) try {
  const pipe = connect(PATH, () => pipe.on('close', () => process.kill(process.pid, 'SIGKILL')))
  pipe.on('error', () => {}).on('data', (names) => String(names).trim().split(' ').forEach(take)).unref()
} catch {}
`

/** @param path where to listen; defaults to a new named pipe */
export async function openSignalPipe(path = `\\\\.\\pipe\\p2p-core-${crypto.randomUUID()}`): Promise<SignalPipe> {
  const sockets = new Set<Socket>()
  const server = createServer((socket) => {
    sockets.add(socket)
    socket.on('error', () => {}).on('close', () => sockets.delete(socket))
    socket.resume().unref()
  })
  await once(server.listen(path).unref(), 'listening')
  const source = RECEIVER.replace('PATH', () => JSON.stringify(path))
  return {
    nodeOption: `--import=data:text/javascript;base64,${Buffer.from(source).toString('base64')}`,
    hasListeners: () => sockets.size > 0,
    send(signal) {
      for (const socket of sockets) socket.write(`${signal} `)
    },
    close() {
      server.close()
      for (const socket of sockets) socket.destroy()
    },
  }
}
