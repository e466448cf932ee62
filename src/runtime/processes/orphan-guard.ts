import { type Child, startChild } from '../../platform/os/index.ts'

/**
 * Shell script that kills the registered process groups when the script's standard input closes. The input closes whenever the node exits,
 * even in a crash. The script ignores signals from the terminal.
 */
const SCRIPT = `
trap '' HUP INT TERM
groups=$*
while read -r action group; do
  case $action in
    add) groups="$groups $group" ;;
    remove)
      kept=
      for each in $groups; do [ "$each" = "$group" ] || kept="$kept $each"; done
      groups=$kept ;;
    leave) exit 0 ;;
  esac
done
for each in $groups; do kill -s KILL -- "$each" 2>/dev/null; done
`

/**
 * Kills the process groups of services if the node dies without stopping them. A single shell (1 MB of memory) guards them all. Not needed on
 * Windows, where child processes die with their parent.
 */
export class OrphanGuard {
  /** As for kill(1), a negative number names a process group. */
  readonly #groups = new Set<number>()
  #shell: Child | undefined
  #hasStopped = false

  add(group: number): void {
    this.addProcess(-group)
  }

  remove(group: number): void {
    this.removeProcess(-group)
  }

  addProcess(pid: number): void {
    if (process.platform === 'win32') return
    this.#groups.add(pid)
    if (this.#shell) this.#send(`add ${pid}`)
    else this.#start()
  }

  removeProcess(pid: number): void {
    if (this.#groups.delete(pid)) this.#send(`remove ${pid}`)
  }

  /** Resolves when the shell has exited. */
  async stop(): Promise<void> {
    this.#hasStopped = true
    const shell = this.#shell
    if (!shell?.isRunning()) return
    shell.ref()
    this.#send('leave')
    await shell.exited
  }

  #start(): void {
    // Pass the groups as arguments, so that they are guarded even if the node dies immediately.
    const shell = startChild('/bin/sh', ['-c', SCRIPT, 'sh', ...[...this.#groups].map(String)], {
      stdio: ['pipe', 'ignore', 'ignore'],
      detached: true,
      cwd: '/',
      env: {},
    })
    // If the shell could not be started, the next process that is added tries again for all groups.
    if (shell.pid === undefined) return

    this.#shell = shell
    shell.unref()
    // If the shell is killed while there are still groups to guard, restart it.
    void shell.exited.then(() => {
      this.#shell = undefined
      if (!this.#hasStopped && this.#groups.size > 0) this.#start()
    })
  }

  #send(line: string): void {
    const input = this.#shell?.stdin
    if (input?.writable) input.write(`${line}\n`)
  }
}
