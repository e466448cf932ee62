import { closeSync, mkdirSync, openSync } from 'node:fs'
import { dirname } from 'node:path'
import { CliError } from '../../base/errors.ts'
import { type Child, type ChildExit, startChild } from '../../platform/os/index.ts'
import type { NodeEvent } from '../../node/index.ts'
import { lastLinesOf } from './log-file.ts'

/** A node to start: its name, its configuration and its log file. */
export interface NodeSpec {
  nodeId: string
  configFile: string
  logFile: string
}

export type ReadyEvent = Extract<NodeEvent, { type: 'ready' }>

/** Describes a node process exit that `p2p local` did not initiate. */
export interface NodeExit {
  nodeId: string
  how: string
  /** `stopped` means that the node exited cleanly because something other than `p2p local` asked it to stop. */
  outcome: 'stopped' | 'killed' | 'failed'
  logFile: string
  lastLines: string[]
}

/** A node that runs as a child process. */
export interface LocalNode {
  nodeId: string
  pid: number
  /** Rejects if the process exits before it is ready. */
  ready: Promise<ReadyEvent>
  /** Resolves when the process exits on its own. Never resolves after `stop`. */
  ended: Promise<NodeExit>
  /** Stops the node and waits for it to exit. Idempotent. */
  stop(): Promise<void>
}

/**
 * Starts `p2p --config …` in its own process group, so that Ctrl-C reaches only the parent, which stops the nodes in order. If the parent
 * dies, the child sees its IPC channel close and stops.
 */
export function startLocalNode(spec: NodeSpec, onEvent: (event: NodeEvent) => void, signal: AbortSignal): LocalNode {
  // The directory may have been deleted since the last start.
  mkdirSync(dirname(spec.logFile), { recursive: true, mode: 0o700 })
  const log = openSync(spec.logFile, 'a', 0o600)
  const child = startChild(
    process.execPath,
    [...process.execArgv, process.argv[1] as string, '--config', spec.configFile],
    {
      // Use fd 0 for IPC so that the channel survives an upgrade: process.execve keeps only the standard descriptors.
      stdio: ['ipc', log, log],
      detached: true,
      windowsHide: true,
    },
  )
  closeSync(log)
  let isStopping = false
  const exited = child.exited.then(describeExit, describeStartFailure)
  const ended = new Promise<NodeExit>((resolve) => {
    void exited.then((end) => {
      const { nodeId, logFile } = spec
      if (!isStopping) resolve({ ...end, nodeId, logFile, lastLines: lastLinesOf(logFile, 12) })
    })
  })
  const ready = new Promise<ReadyEvent>((resolve, reject) => {
    child.onMessage((message) => {
      const event = message as NodeEvent
      onEvent(event)
      if (event.type === 'ready') resolve(event)
    })
    signal.addEventListener('abort', () => reject(signal.reason), { once: true })
    void ended.then((end) =>
      reject(
        new CliError(
          'P2P_CLI_UNREACHABLE',
          `${end.nodeId} ${end.how} before it was ready. Its log, ${end.logFile}, ends with:\n${end.lastLines.join('\n')}`,
        ),
      ),
    )
  })
  // Avoid an unhandled rejection if `ready` rejects before anyone awaits it.
  ready.catch(() => {})

  async function stop(): Promise<void> {
    if (!isStopping) {
      isStopping = true
      askToStop(child)
    }
    await exited
  }

  return { nodeId: spec.nodeId, pid: child.pid ?? 0, ready, ended, stop }
}

function describeExit({ code, signal }: ChildExit): Pick<NodeExit, 'how' | 'outcome'> {
  if (signal) return { how: `was killed by ${signal}`, outcome: 'killed' }
  if (code === 0) return { how: 'has stopped', outcome: 'stopped' }
  return { how: `exited with code ${code}`, outcome: 'failed' }
}

function describeStartFailure(error: Error): Pick<NodeExit, 'how' | 'outcome'> {
  return { how: `could not be started: ${error.message}`, outcome: 'failed' }
}

/** Asks a node to stop. Windows has no SIGTERM, so on Windows this closes the node's IPC channel instead. */
function askToStop(child: Child): void {
  if (process.platform === 'win32') child.disconnect()
  else child.kill('SIGTERM')
}
