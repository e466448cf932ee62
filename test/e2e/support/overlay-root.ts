import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmdirSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CRASH_REPORTING } from '../../support/crashes.ts'
import { SHARED_NETWORK } from '../../support/shared-network.ts'
import type { Cleanup } from './node-process.ts'

/** An overlay of this machine's file system. Changes are kept in memory and discarded after the test. The only network is loopback. */
export interface OverlayRoot {
  /** Starts a command in the overlay as root. */
  start(command: readonly string[]): ChildProcess
  /** Runs a command in the overlay to completion. */
  run(command: readonly string[]): Promise<{ code: number | null; output: string }>
}

/** $1 is an empty directory and $2 is the size of the writable layer. */
const MOUNT = `set -e
ip link set lo up
mount -t tmpfs -o "size=$2" tmpfs "$1"
mkdir "$1/changes" "$1/work" "$1/root"
mount -t overlay -o "lowerdir=/,upperdir=$1/changes,workdir=$1/work" overlay "$1/root"
mount -t proc proc "$1/root/proc"
mount --rbind /dev "$1/root/dev"
echo mounted
exec cat`

/** Requires root on Linux. @param room size of the writable layer in mount(8) syntax, such as `700m` */
export async function makeOverlayRoot(t: Cleanup, room: string): Promise<OverlayRoot> {
  const directory = mkdtempSync(join(tmpdir(), 'p2p-root-'))
  const apart = ['--mount', '--net', '--propagation', 'private']
  // This process keeps the mounts alive. It exits when its stdin closes or its parent exits.
  const holder = spawn('unshare', [...apart, 'sh', '-c', MOUNT, 'sh', directory, room], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  const ended = once(holder, 'exit')
  t.after(async () => {
    holder.stdin.end()
    await ended
    rmdirSync(directory)
  })
  const isMounted = await Promise.race([once(holder.stdout, 'data').then(() => true), ended.then(() => false)])
  if (!isMounted) throw new Error('Failed to overlay the file system. See the mount output above.')

  const start = (command: readonly string[]): ChildProcess => {
    const inside = ['--target', String(holder.pid), '--mount', '--net', 'chroot', join(directory, 'root')]
    const env = {
      PATH: '/usr/sbin:/usr/bin:/sbin:/bin',
      HOME: '/root',
      LC_ALL: 'C.UTF-8',
      NO_COLOR: '1',
      ...CRASH_REPORTING,
      ...SHARED_NETWORK,
    }
    return spawn('nsenter', [...inside, ...command], { stdio: ['ignore', 'pipe', 'pipe'], env })
  }
  return {
    start,
    async run(command) {
      const child = start(command)
      let output = ''
      child.stdout?.on('data', (chunk) => (output += chunk))
      child.stderr?.on('data', (chunk) => (output += chunk))
      const [code] = (await once(child, 'close')) as [number | null]
      return { code, output }
    },
  }
}
