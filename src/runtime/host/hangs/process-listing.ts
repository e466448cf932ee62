/* Lists the threads and sockets of processes. A shell does the reading, so that it can also happen inside a container. */

/** Takes directories of /proc as its arguments. Without any, it lists every process but itself. */
export const LISTING_SCRIPT = `[ $# -gt 0 ] || set -- /proc/[0-9]*
for p; do
  [ "$p" = "/proc/$$" ] && continue
  grep -H '' "$p"/task/*/stat "$p"/task/*/wchan
  ls -ld "$p"/exe "$p"/fd/* | grep -oE '/proc/[0-9]+/(exe -> |fd/[0-9]+ -> .?socket:).*'
done 2>/dev/null; true`

/** This holds about 5,000 sockets or 600 threads, and is parsed in a few milliseconds. */
export const LISTING_BYTES_MAX = 256 * 1_024

/** The unit of CPU time in /proc. */
const TICK_MS = 10
const LINE = /^\/proc\/(\d+)\/(?:task\/(\d+)\/)?(stat|wchan|exe|fd)(?::|\S* -> )(.*)$/gm

export interface ListedThread {
  /** A letter of proc_pid_stat(5), such as R for running. */
  state: string
  /** The kernel function in which it sleeps, or 0 if that is hidden. */
  waitChannel: string
}

export interface ListedProcess {
  pid: number
  parent: number
  /** Undefined if the process belongs to another user. Its sockets and wait channels are then hidden too. */
  executable?: string
  cpuMs: number
  /** By their IDs. The main thread has the ID of the process. */
  threads: Map<number, ListedThread>
  socketInodes: string[]
}

export function parseListing(text: string): ListedProcess[] {
  const processes = new Map<number, ListedProcess>()
  for (const [, pidText, threadId, file, value = ''] of text.matchAll(LINE)) {
    const pid = Number(pidText)
    const listed: ListedProcess = processes.get(pid) ?? {
      pid,
      parent: 0,
      cpuMs: 0,
      threads: new Map(),
      socketInodes: [],
    }
    processes.set(pid, listed)

    const thread = listed.threads.get(Number(threadId))
    if (file === 'stat') addThread(listed, Number(threadId), value)
    else if (file === 'exe') listed.executable = value
    else if (file === 'fd') listed.socketInodes.push(value.replace(/\D/g, ''))
    else if (thread) thread.waitChannel = value
  }
  return [...processes.values()]
}

function addThread(listed: ListedProcess, threadId: number, stat: string): void {
  // The name in parentheses may contain spaces.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ', 13)
  const [state = '', parent] = fields
  const [userTicks, systemTicks] = fields.slice(11)

  listed.parent = Number(parent)
  listed.cpuMs += (Number(userTicks) + Number(systemTicks) || 0) * TICK_MS
  listed.threads.set(threadId, { state, waitChannel: '0' })
}
