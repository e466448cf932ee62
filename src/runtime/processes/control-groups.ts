import { existsSync } from 'node:fs'
import { access, constants, mkdir, readFile, rmdir, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { systemCode } from '../../base/system/system-errors.ts'
import { runChild } from '../../platform/os/index.ts'

const PERIOD_US = 100_000
const REMOVE_ATTEMPTS_MAX = 100
const REMOVE_PAUSE_MS = 20
const MIB = 1024 * 1024
/** Subgroup for the node's own processes. A group that contains processes cannot limit its subgroups (cgroups(7), "no internal processes"). */
const OWN = 'node'

export interface ResourceLimits {
  memoryMb?: number | undefined
  cpus?: number | undefined
  processes?: number | undefined
  /** Gets a tenth of the CPU weight of other groups. */
  isBackground?: boolean
}

/** Control group of one instance. */
export interface ControlGroup {
  readonly directory: string
  /** Command prefix that moves the process into the group before the command starts, so that no child process can escape the group. */
  readonly entry: readonly string[]
  /** Whether the kernel killed a process in the group for exceeding its memory limit. */
  ranOutOfMemory(): Promise<boolean>
  /** Kills any remaining processes and removes the group. */
  remove(): Promise<void>
}

/** The part of the cgroup v2 hierarchy that is delegated to this node, for example by systemd (`Delegate=yes`). */
export class ControlGroups {
  readonly #directory: string
  readonly #canCount: boolean
  #count = 0

  private constructor(directory: string, canCount: boolean) {
    this.#directory = directory
    this.#canCount = canCount
  }

  /**
   * @param uid user ID of this process
   * @param places the file paths to use, and a function that checks delegation when the node runs as root; tests override both
   * @returns undefined if no group is delegated to this node
   */
  static async open(
    uid: number | undefined,
    places = { hierarchy: '/sys/fs/cgroup', own: '/proc/self/cgroup', isDelegated: isDelegatedBySystemd },
  ): Promise<ControlGroups | undefined> {
    if (uid === undefined) return undefined
    try {
      const lines = (await readFile(places.own, 'utf8')).split('\n')
      const current = lines.find((line) => line.startsWith('0::'))?.slice('0::'.length)
      if (current === undefined) return undefined
      // After an upgrade, the node is already in the subgroup that it created for itself.
      const path = basename(current) === OWN ? dirname(current) : current
      const directory = join(places.hierarchy, path)
      const controllers = (await readFile(join(directory, 'cgroup.controllers'), 'utf8')).trim().split(' ')
      if (!controllers.includes('memory') || !controllers.includes('cpu')) return undefined
      await access(join(directory, 'cgroup.subtree_control'), constants.W_OK)
      // Root can write to every group, including those that systemd manages, so write access does not prove that the group is delegated.
      if (uid === 0 && !(await places.isDelegated(basename(path)))) return undefined
      const members = (await readFile(join(directory, 'cgroup.procs'), 'utf8')).split('\n').filter(Boolean)
      await mkdir(join(directory, OWN), { recursive: true })
      for (const pid of members) await writeFile(join(directory, OWN, 'cgroup.procs'), pid)
      const canCount = controllers.includes('pids')
      await writeFile(join(directory, 'cgroup.subtree_control'), `+cpu +memory${canCount ? ' +pids' : ''}`)
      return new ControlGroups(directory, canCount)
    } catch {
      // The group exists, but is not delegated to this node.
      return undefined
    }
  }

  /** @throws a system error when the limits cannot be set */
  async create(instance: string, { memoryMb, cpus, processes, isBackground }: ResourceLimits): Promise<ControlGroup> {
    const group = join(this.#directory, `service-${instance.replace('#', '-')}-${process.pid}-${++this.#count}`)
    await mkdir(group)
    try {
      if (memoryMb !== undefined) {
        await writeFile(join(group, 'memory.max'), String(memoryMb * MIB))
        // Otherwise a program at its limit keeps growing into swap. A kernel without swap lacks this file.
        if (existsSync(join(this.#directory, 'memory.swap.max'))) await writeFile(join(group, 'memory.swap.max'), '0')
      }
      if (cpus !== undefined) {
        await writeFile(join(group, 'cpu.max'), `${Math.max(1_000, Math.round(cpus * PERIOD_US))} ${PERIOD_US}`)
      }
      if (isBackground) await writeFile(join(group, 'cpu.weight'), '10')
      if (processes !== undefined && this.#canCount) await writeFile(join(group, 'pids.max'), String(processes))
    } catch (error) {
      await controlGroupAt(group).remove()
      throw error
    }
    return controlGroupAt(group)
  }
}

export function controlGroupAt(directory: string): ControlGroup {
  return {
    directory,
    // Writing 0 moves the writing process itself (cgroups(7)).
    entry: ['/bin/sh', '-c', 'echo 0 >"$0"; exec "$@"', join(directory, 'cgroup.procs')],
    async ranOutOfMemory() {
      const events = await readFile(join(directory, 'memory.events'), 'utf8').catch(() => '')
      return /^oom_kill [1-9]/m.test(events)
    },
    async remove() {
      await writeFile(join(directory, 'cgroup.kill'), '1').catch(() => {})
      // Killed processes keep the group busy until they have exited.
      for (let attempt = 1; attempt <= REMOVE_ATTEMPTS_MAX; attempt++) {
        if ((await rmdir(directory).catch(systemCode)) !== 'EBUSY') return
        await setTimeout(REMOVE_PAUSE_MS)
      }
    },
  }
}

/** @param unit last part of the group's path, such as `p2p-core.service` */
async function isDelegatedBySystemd(unit: string): Promise<boolean> {
  const { stdout } = await runChild('systemctl', ['show', '--property=Delegate', '--value', '--', unit])
  return stdout.trim() === 'yes'
}
