import type { RunLease } from '../service-spec.ts'
import { quoteForShell } from '../../base/text/shell-words.ts'
import { startChild } from '../../platform/os/index.ts'

/** Label with the seconds that a container gets to stop if its node has died. */
export const STOP_LABEL = 'p2p.stop-seconds'
/** Label of a container that is only stopped, because the next node process has to set its files aside. */
export const WATCHED_LABEL = 'p2p.watched'

/**
 * Stops and removes the containers with a label once standard input closes or the machine's uptime reaches a deadline. Each line of input
 * replaces the deadline. It keeps trying for an hour, because some containers outlive their engine's service, and looks at least twice,
 * because the engine may still be creating a container.
 */
const SCRIPT = `
let [socketPath, prefix, label, untilMs] = process.argv.slice(1)
const call = (method, path) => new Promise((resolve, reject) => {
  const options = { socketPath, method, path: prefix + '/containers/' + path, agent: false }
  require('node:http').request(options, (response) => resolve(require('node:stream/consumers').text(response))).on('error', reject).end()
})
const isDue = ({ Labels, State }) => !Labels['${WATCHED_LABEL}'] || !/exited|stopped|dead/.test(State)
const remove = async ({ Id, Labels, State }) => {
  await call('POST', Id + '/stop?t=' + Labels['${STOP_LABEL}'])
  if (Labels['${WATCHED_LABEL}'] && !/created|configured|initialized/.test(State)) return
  await call('DELETE', Id + '?force=true&v=true')
}
let isStopping = false
const stop = async () => {
  if (isStopping) return
  isStopping = true
  for (let round = 0; round < 3600; round++) {
    try {
      const found = JSON.parse(await call('GET', 'json?all=true&filters=' + encodeURIComponent(JSON.stringify({ label: [label] })))).filter(isDue)
      if (found.length === 0 && round > 0) break
      await Promise.all(found.map(remove))
    } catch {}
    await new Promise((resolve) => setTimeout(resolve, 1000))
  }
  process.exit()
}
for (const signal of ['SIGHUP', 'SIGINT', 'SIGTERM']) process.on(signal, () => {})
require('node:readline').createInterface(process.stdin).on('line', (line) => { untilMs = line }).on('close', stop)
setInterval(() => require('node:os').uptime() * 1000 < Number(untilMs) || stop(), 100)
`

/** Starts the script only once the node has gone, because a waiting shell needs 1 MB of memory and Node.js 40 MB. */
const WAIT = `trap '' HUP INT TERM; read -r line; exec "$@"`

/** Selects the containers to guard. */
export interface GuardedContainer {
  socketPath: string
  /** Path prefix of the API version. */
  prefix: string
  /** `name=value` */
  label: string
}

/**
 * Starts a process that stops containers if the node dies. With a lease, it also stops them when the lease runs out, even if the node is frozen.
 * @param onLost called if the process dies
 * @returns a function that ends the process and leaves the containers alone
 */
export function guardContainers(
  { socketPath, prefix, label }: GuardedContainer,
  onLost: () => void,
  lease?: RunLease,
): () => void {
  const args = ['-e', SCRIPT, socketPath, prefix, label, String(lease?.killAtMs() ?? Number.POSITIVE_INFINITY)]
  const [command, words] = lease ? [process.execPath, args] : ['/bin/sh', ['-c', WAIT, 'sh', process.execPath, ...args]]
  const guard = startChild(command, words, {
    stdio: ['pipe', 'ignore', 'ignore'],
    detached: true,
    cwd: '/',
    env: {},
  })
  guard.unref()

  let isNeeded = true
  const onExit = (): void => {
    if (isNeeded) onLost()
  }
  guard.exited.then(onExit, onExit)

  const unsubscribe = lease?.onChange(() => guard.stdin.write(`${lease.killAtMs()}\n`))
  return () => {
    unsubscribe?.()
    isNeeded = false
    guard.kill('SIGKILL')
  }
}

/** Returns a shell script that stops the containers immediately. */
export function stopScript({ socketPath, prefix, label }: GuardedContainer): string {
  const words = [process.execPath, '-e', SCRIPT, socketPath, prefix, label, '0']
  return `exec ${words.map(quoteForShell).join(' ')}\n`
}
