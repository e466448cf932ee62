import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'

/* The files that the shim shares with other programs, in the runtime directory of its systemd unit. */

const NODE_STATES = ['starting', 'active', 'restarting'] as const
/** The state of the node process. It is `restarting` after a crash, until it has recovered. */
export type NodeProcessState = (typeof NODE_STATES)[number]

const runtimeDirectory = (): string | undefined => process.env['RUNTIME_DIRECTORY']?.split(':')[0]

/**
 * Whether the shim must wait before it starts a node that has asked for a restart. The Debian package of 3.5 creates this file while dpkg
 * replaces the program.
 */
export function isRestartPaused(): boolean {
  const runtime = runtimeDirectory()
  return runtime !== undefined && existsSync(`${runtime}/pause`)
}

/** systemd sees only the shim, so `p2p service status` reads the node's state from this file. */
export function publishNodeState(state: NodeProcessState): void {
  const runtime = runtimeDirectory()
  if (runtime === undefined) return
  try {
    writeFileSync(`${runtime}/node-state.new`, state)
    renameSync(`${runtime}/node-state.new`, `${runtime}/node-state`)
  } catch {
    // A full disk must not stop the services.
  }
}

/** Returns undefined if no shim has published a state. Those of 3.5 do not. */
export function publishedNodeState(runtime: string): NodeProcessState | undefined {
  try {
    const text = readFileSync(`${runtime}/node-state`, 'utf8')
    return NODE_STATES.find((state) => state === text)
  } catch {
    return undefined
  }
}
