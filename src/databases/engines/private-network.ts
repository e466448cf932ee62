import { once } from 'node:events'
import { startChild } from '../../platform/os/index.ts'
import { findCommand, systemTools } from '../../runtime/index.ts'

/** The namespace lasts until this script's input closes, so it also ends with the node. */
const HOLD = 'PATH=$PATH:/usr/sbin:/sbin; ip link set lo up && echo ready && read -r _'

/** A network namespace that has only a loopback interface. */
export interface PrivateNetwork {
  /** A process in the namespace. */
  pid: number
  /** Command prefix that enters the namespace. */
  entry: readonly string[]
  close(): void
}

/**
 * @param changesUser whether a program has to switch to another user, which a user namespace does not allow
 * @returns undefined if this machine cannot create one
 */
export async function openPrivateNetwork(changesUser: boolean): Promise<PrivateNetwork | undefined> {
  const { unshareNet } = await systemTools()
  const nsenter = findCommand('nsenter', '/')
  const isUnprivileged = unshareNet?.includes('--map-current-user') === true
  if (unshareNet === undefined || nsenter === undefined || (isUnprivileged && changesUser)) return undefined

  const [command = '', ...args] = isUnprivileged ? unshareNet.toSpliced(-1, 0, '--keep-caps') : unshareNet
  const holder = startChild(command, [...args, '/bin/sh', '-c', HOLD], { stdio: ['pipe', 'pipe', 'ignore'] })
  const isReady = await Promise.race([once(holder.stdout, 'data').then(() => true), holder.exited.then(() => false)])
  if (!isReady || holder.pid === undefined) return undefined
  const asUser = isUnprivileged ? ['--user', '--preserve-credentials'] : []
  return {
    pid: holder.pid,
    entry: [nsenter, '--target', String(holder.pid), ...asUser, '--net', '--'],
    close: () => holder.stdin.destroy(),
  }
}
