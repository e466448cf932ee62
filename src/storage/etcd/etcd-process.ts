import { join } from 'node:path'
import { messageOf } from '../../base/errors.ts'
import { delay } from '../../base/time.ts'
import { startChild, createLineReader } from '../../platform/os/index.ts'
import type { EtcdClient } from './client.ts'
import { CLIENT_SOCKET } from './endpoint.ts'
import { etcdUnavailable } from './errors.ts'
import type { EtcdNeeds } from './needs.ts'
import { etcdEnvironment, type EtcdProgram, OLDEST_COMPATIBLE_WITH_3_6 } from './program.ts'
import type { StatusResponse } from './wire.ts'

/**
 * Replaces itself with etcd, after starting a subshell that kills the process group when descriptor 3 closes. That happens whenever the node
 * exits, even in a crash.
 */
const LAUNCHER = `(trap '' HUP INT TERM; read -r _ <&3; kill -s KILL 0) >/dev/null 2>&1 & exec "$@" 3<&-`

/** Time for etcd to hand over its own leadership and exit. A kill loses nothing, because etcd syncs before it acknowledges. */
const STOP_MS = 3_000
const READY_MS = 30_000
const READY_POLL_MS = 100

const FLAGS = [
  '--data-dir=data',
  `--listen-client-urls=unix://${CLIENT_SOCKET}`,
  `--advertise-client-urls=unix://${CLIENT_SOCKET}`,
  '--enable-grpc-gateway',
  '--logger=zap',
  '--log-level=warn',
]

/** Known causes of an exit, recognised in etcd's output. */
const CAUSES: readonly [RegExp, string][] = [
  [/no space left on device|disk quota exceeded/i, 'the disk is full. Free some space'],
  [/address already in use/, 'its peer port is in use. Stop the other program, or change etcd_peer_port'],
  [
    /cannot assign requested address/,
    'this machine no longer has its address. Remove this coordinator and add it again',
  ],
  [
    /permanently removed|removed from the cluster/,
    'it was removed from the etcd cluster. Remove this coordinator and add it again',
  ],
  [
    /already been bootstrapped|raft log corrupted|crc mismatch/,
    'its data is lost or corrupt. Remove this coordinator and add it again',
  ],
  [
    /cannot be downgraded|invalid downgrade|incompatible with current running cluster/,
    'its version does not match the other members. Install the version that they run',
  ],
  [
    /discovery failed.*too many learner members/,
    `its data is from a release that cannot be upgraded to 3.6 directly. Run etcd 3.5 (${OLDEST_COMPATIBLE_WITH_3_6} or later) on every member first`,
  ],
]

export interface EtcdProcess {
  /** Resolves with a sentence that says why etcd exited. Never rejects. */
  readonly exited: Promise<string>
  /** Resolves once etcd has exited. */
  stop(): Promise<void>
}

/** Starts etcd with its data and client socket in `directory`. The process cannot outlive this one. */
export async function startEtcd(
  { files, clock, log }: Pick<EtcdNeeds, 'files' | 'clock' | 'log'>,
  program: EtcdProgram,
  directory: string,
  flags: readonly string[],
): Promise<EtcdProcess> {
  // A killed etcd 3.4 leaves its socket behind, and does not start while it exists.
  await files.removeTree(join(directory, CLIENT_SOCKET))
  const child = startChild('/bin/sh', ['-c', LAUNCHER, 'sh', program.path, ...FLAGS, ...flags], {
    cwd: directory,
    env: etcdEnvironment(),
    stdio: ['ignore', 'ignore', 'pipe', 'pipe'],
    detached: true,
  })
  let knownCause: string | undefined
  let lastLine = 'no output'
  const lines = createLineReader({ input: child.stderr })
  lines.on('line', (line) => {
    knownCause = causeIn(line) ?? knownCause
    const message = summaryOf(line)
    if (message === undefined) return
    lastLine = message
    log.debug('etcd output', { line: message })
  })

  const explainExit = async (): Promise<string> => {
    // The launcher's subshell keeps this pipe open until our end is closed.
    child.stdio[3]?.destroy()
    const { code, signal } = await child.closed
    if (signal) return `etcd was killed by ${signal}`
    if (knownCause !== undefined) return `etcd exited because ${knownCause}`
    return `etcd exited with code ${code}: ${lastLine}`
  }
  const exited = child.exited.then(explainExit, (error: unknown) => `Cannot start etcd: ${messageOf(error)}`)

  return {
    exited,
    async stop() {
      child.kill('SIGTERM')
      const timer = clock.after(STOP_MS, () => child.kill('SIGKILL'))
      await exited
      timer.cancel()
    },
  }
}

/**
 * Waits until a member responds and knows a leader.
 * @param problem returns a better explanation than the failed request, if there is one
 * @throws {StorageError} P2P_CLUSTER_ETCD_UNAVAILABLE after 30 s
 */
export async function untilReady(
  { clock }: Pick<EtcdNeeds, 'clock'>,
  client: EtcdClient,
  signal: AbortSignal,
  problem: () => string | undefined = () => undefined,
): Promise<void> {
  const deadlineMs = clock.nowMs() + READY_MS
  while (clock.nowMs() < deadlineMs) {
    const options = { isLocal: true, timeoutMs: 2_000, signal }
    const status = await client.call<StatusResponse>('maintenance/status', {}, options).catch(() => undefined)
    if (status?.leader !== undefined) return
    await delay(clock, READY_POLL_MS, signal)
  }
  throw etcdUnavailable(
    problem() ??
      `etcd found no quorum within ${READY_MS / 1000} s. Check that the coordinators can reach each other's etcd_peer_port`,
  )
}

/** Returns the cause of an exit and its fix, if this line of etcd's output shows a known one. */
export function causeIn(line: string): string | undefined {
  return CAUSES.find(([pattern]) => pattern.test(line))?.[1]
}

/** Returns the message of a JSON log line or the first line of a panic. Stack traces are dropped. */
export function summaryOf(line: string): string | undefined {
  try {
    const { msg, error } = JSON.parse(line) as { msg: string; error?: string }
    return (error === undefined ? msg : `${msg}: ${error}`).slice(0, 300)
  } catch {
    return /^(panic:|fatal|flag|sh:)/.test(line) ? line.slice(0, 300) : undefined
  }
}
