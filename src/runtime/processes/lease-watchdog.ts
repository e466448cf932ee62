import type { Writable } from 'node:stream'
import { type Child, startChild } from '../../platform/os/index.ts'
import type { RunLease } from '../service-spec.ts'
import { childEnvironment } from './child-environment.ts'

/** File descriptor on which a gated process waits. Descriptors 3 and 4 are the control and HTTP sockets. */
export const GATE_FD = 5

/**
 * Command prefix that holds a process back until its watchdog exists. Without it, a node that froze just after starting the process would leave
 * the process unguarded. Windows has no such shell.
 */
export const GATE: readonly string[] =
  process.platform === 'win32' ? [] : ['/bin/sh', '-c', `read -r go <&${GATE_FD} && exec "$@" ${GATE_FD}<&-`, 'sh']

/**
 * Kills a process group once the machine's uptime reaches a deadline, or when standard input closes. Each line of input replaces the deadline.
 * It polls because timers do not count the time during which the machine is suspended, whereas the uptime does.
 */
const SCRIPT = `
const { uptime } = require('node:os')
let [pid, untilMs] = process.argv.slice(1).map(Number)
const kill = () => {
  const isWindows = process.platform === 'win32'
  if (isWindows) require('node:child_process').spawnSync('taskkill.exe', ['/pid', pid, '/t', '/f'], { windowsHide: true })
  try { process.kill(isWindows ? pid : -pid, 'SIGKILL') } finally { process.exit() }
}
for (const signal of ['SIGHUP', 'SIGINT', 'SIGTERM']) process.on(signal, () => {})
require('node:readline').createInterface(process.stdin).on('line', (line) => { untilMs = Number(line) }).on('close', kill)
setInterval(() => uptime() * 1000 < untilMs || kill(), 100)
`

/**
 * Enforces a lease from a separate process, so that a singleton is killed in time even if the node is frozen. Opens the process's
 * {@link GATE}, unless the lease has been lost in the meantime.
 * @param kill kills the process group. Also called if the watchdog dies, because an unguarded singleton must not keep running.
 * @returns a function to call once the process group has exited
 */
export function watchLease(child: Pick<Child, 'pid' | 'stdio'>, lease: RunLease, kill: () => void): () => void {
  const watchdog = startChild(process.execPath, ['-e', SCRIPT, String(child.pid), String(lease.killAtMs())], {
    stdio: ['pipe', 'ignore', 'ignore'],
    // Its own process group keeps it running when the node's group is stopped, for example by Ctrl-Z.
    detached: true,
    windowsHide: true,
    env: childEnvironment(process.env),
  })

  let isNeeded = true
  const onExit = (): void => {
    if (isNeeded) kill()
  }
  watchdog.exited.then(onExit, onExit)

  const unsubscribe = lease.onChange(() => watchdog.stdin.write(`${lease.killAtMs()}\n`))
  const gate = child.stdio.at(GATE_FD) as Writable | undefined
  if (watchdog.pid !== undefined && lease.isHeld()) gate?.end('go\n')
  else kill()
  return () => {
    unsubscribe()
    isNeeded = false
    watchdog.kill('SIGKILL')
  }
}
