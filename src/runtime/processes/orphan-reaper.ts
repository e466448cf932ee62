import { join } from 'node:path'
import { utf8 } from '../../base/binary/bytes.ts'
import { messageOf } from '../../base/errors.ts'
import type { Files } from '../../base/files.ts'
import type { Logger } from '../../base/logging/log.ts'
import { runChild, replaceFile } from '../../platform/os/index.ts'
import { processesWith, statOf } from './linux-processes.ts'

/** Environment variable set in every service process. Identifies the node and instance that the process belongs to. */
export const MARK_VARIABLE = 'P2P_SERVICE_INSTANCE'
const FILE = 'processes.json'

interface NotedProcess {
  pid: number
  /** Start time as reported by the system. Distinguishes the process from another with the same PID. */
  began: string
  service: string
}

export interface OrphanReaperNeeds {
  files: Files
  log: Logger
}

/**
 * Kills service processes that outlived their node. Running processes are recorded in a file. If the node is killed, it uses that file at its
 * next start to find and kill the processes, before it starts any service.
 */
export class OrphanReaper {
  readonly #needs: OrphanReaperNeeds
  readonly #directory: string
  readonly #running = new Map<number, NotedProcess>()
  /** Processes whose start time is still being read. */
  readonly #beginning = new Set<number>()
  #writing: Promise<void> = Promise.resolve()
  #isWriteDue = false

  /** @param directory a directory unique to this node, which identifies the owner of the processes */
  constructor(needs: OrphanReaperNeeds, directory: string) {
    this.#needs = needs
    this.#directory = directory
  }

  /** Value of {@link MARK_VARIABLE} in every process of this instance. */
  markOf(instance: string): string {
    return `${this.#directory}#${instance}`
  }

  /**
   * Kills the processes that an earlier process of this node left running.
   * @param kept the instances that the shim holds
   */
  async killAll(kept: readonly string[] = []): Promise<void> {
    const noted = (await this.#read()).filter(({ service }) => !kept.includes(service))
    const alive = await Promise.all(noted.map(async (process) => (await startTimeOf(process.pid)) === process.began))
    for (const { pid, service } of noted.filter((_, i) => alive[i])) this.#kill(-pid, service)
    // A daemon that has left its process group can still be found by the environment variable.
    if (process.platform === 'linux') {
      const spared = new Set(kept.map((instance) => this.markOf(instance)))
      const isOurs = (mark: string): boolean => mark.startsWith(this.markOf('')) && !spared.has(mark)
      for (const pid of await processesWith(MARK_VARIABLE, isOurs)) this.#kill(pid, undefined)
    }
    await this.#write()
  }

  /**
   * Kills any daemons that have left the instance's process group. Works only on Linux, because other systems offer no way to find such
   * daemons.
   */
  async killEscaped(instance: string): Promise<void> {
    if (process.platform !== 'linux') return
    const own = this.markOf(instance)
    for (const pid of await processesWith(MARK_VARIABLE, (mark) => mark === own)) this.#kill(pid, instance)
  }

  async began(pid: number, service: string): Promise<void> {
    this.#beginning.add(pid)
    const began = await startTimeOf(pid)
    // The process may have exited in the meantime.
    if (!this.#beginning.delete(pid) || began === undefined) return
    this.#running.set(pid, { pid, began, service })
    await this.#write()
  }

  async ended(pid: number): Promise<void> {
    this.#beginning.delete(pid)
    if (this.#running.delete(pid)) await this.#write()
  }

  #kill(pid: number, service: string | undefined): void {
    try {
      process.kill(pid, 'SIGKILL')
      this.#needs.log.warning('Killed orphaned process', {
        pid: Math.abs(pid),
        ...(service && { service }),
      })
    } catch {
      // The process has already exited.
    }
  }

  async #read(): Promise<NotedProcess[]> {
    try {
      const text = Buffer.from(await this.#needs.files.readFile(join(this.#directory, FILE))).toString('utf8')
      return (JSON.parse(text) as NotedProcess[]).filter(({ pid }) => Number.isInteger(pid) && pid > 1)
    } catch {
      return []
    }
  }

  /** Writes the file. Any writes that are requested during a write are combined into one. */
  #write(): Promise<void> {
    if (this.#isWriteDue) return this.#writing
    this.#isWriteDue = true
    this.#writing = this.#writing.then(() => {
      this.#isWriteDue = false
      return this.#replaceFile(JSON.stringify([...this.#running.values()]))
    })
    return this.#writing
  }

  async #replaceFile(text: string): Promise<void> {
    const { files, log } = this.#needs
    const path = join(this.#directory, FILE)
    try {
      await files.makeDirectory(this.#directory)
      await replaceFile(files, path, utf8(text), { isSynced: false })
    } catch (error) {
      log.warning('Failed to record running processes', { path, reason: messageOf(error) })
    }
  }
}

async function startTimeOf(pid: number): Promise<string | undefined> {
  if (process.platform === 'linux') {
    const stat = await statOf(pid)
    return stat && String(stat.startTicks)
  }
  if (process.platform === 'win32') return undefined
  const { stdout } = await runChild('ps', ['-o', 'lstart=', '-p', String(pid)]).catch(() => ({ stdout: '' }))
  return stdout.trim() || undefined
}
