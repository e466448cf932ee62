import { closeSync } from 'node:fs'
import { type ControlGroup, controlGroupAt } from '../processes/control-groups.ts'
import { type ProcessExit, withSignal } from '../processes/exit-text.ts'
import { hiddenPathAdvice } from '../processes/hidden-paths.ts'
import { hangUpProgram, signalTo, type StopRule, stopProgram } from '../processes/process-group.ts'
import { FIRST_MOUNT_FD, type Sandbox } from '../processes/sandbox.ts'
import {
  confine,
  environmentOf,
  lowerPriority,
  type RunUsage,
  sandboxOf,
  type SpawnNeeds,
  type SpawnRequest,
  usageOf,
} from '../processes/spawn-process.ts'
import type { KeptRun } from './run-record.ts'

/** A program that is a child of the shim, with all its descendants. It is the counterpart of `SpawnedProcess`. */
export class KeptProgram {
  readonly #run: KeptRun
  readonly #sandbox: Sandbox | undefined
  readonly #isWrapped: boolean
  readonly #group: ControlGroup | undefined

  /** @param sandbox unknown for a program that an earlier node process started */
  constructor(run: KeptRun, sandbox?: Sandbox) {
    const { isWrapped = false, controlGroup } = run.record.program ?? {}
    this.#run = run
    this.#sandbox = sandbox
    this.#isWrapped = isWrapped
    this.#group = controlGroup === undefined ? undefined : controlGroupAt(controlGroup)
  }

  static async spawn(
    needs: SpawnNeeds,
    request: SpawnRequest,
    run: KeptRun,
    stop: Omit<StopRule, 'isWrapped'>,
  ): Promise<KeptProgram> {
    const sandbox = await sandboxOf(needs, request)
    // Descriptors cannot be sent to the shim, so it opens and checks the paths again.
    for (const descriptor of sandbox?.descriptors ?? []) closeSync(descriptor)
    const { words, variables, group } = await confine(needs, request, sandbox)
    const [command = '', ...args] = words
    const isWrapped = sandbox !== undefined
    run.note({ program: { isWrapped, controlGroup: group?.directory } })
    const pid = await run
      .spawn({
        command,
        args,
        cwd: request.cwd,
        env: environmentOf(needs, request, [variables]),
        stop: { ...stop, isWrapped },
        owner: request.confinement.user,
        paths: sandbox && { list: sandbox.paths, firstFd: FIRST_MOUNT_FD },
      })
      .catch(async (error: unknown) => {
        await group?.remove()
        throw error
      })
    request.log.adviseWith((line) => {
      const advice = sandbox && hiddenPathAdvice(sandbox.view, line)
      return advice && `Missing permission: ${advice}`
    })
    if (request.limits.cpus !== undefined && !group) lowerPriority(pid)
    return new KeptProgram(run, sandbox)
  }

  get pid(): number | undefined {
    return this.#run.pid
  }

  /** Resolves when the whole process group has exited, and its output is logged. */
  async follow({ reaper, memory }: Pick<SpawnNeeds, 'reaper' | 'memory'>): Promise<ProcessExit> {
    const { pid } = this
    const { instance, spec } = this.#run.record
    if (pid !== undefined) void reaper.began(pid, instance)
    const controlGroup = this.#group?.directory
    const isLimited = controlGroup !== undefined && spec.manifest.limits?.memoryMb !== undefined
    const explain = pid === undefined ? undefined : memory.add({ instance, pid, controlGroup, isLimited })
    const exit = await this.#run.exited
    await Promise.all([pid !== undefined && reaper.ended(pid), this.#run.finishOutput()])
    const ranOutOfMemory = (await this.#group?.ranOutOfMemory()) ?? false
    const ended = withSignal({ ...exit, ranOutOfMemory }, this.#isWrapped)
    const explained = explain?.(ended) ?? ended
    await this.#group?.remove()
    return explained
  }

  adviceFor(line: string): string | undefined {
    return this.#sandbox && hiddenPathAdvice(this.#sandbox.view, line)
  }

  usage(): Promise<RunUsage | undefined> {
    return usageOf(this.pid, this.#group !== undefined)
  }

  terminate(signal: NodeJS.Signals, timeoutMs: number): void {
    void this.#run.expectStop().then(async () => {
      if (this.pid !== undefined) await stopProgram(this.pid, { signal, timeoutMs, isWrapped: this.#isWrapped })
    })
  }

  async hangUp(): Promise<void> {
    if (this.pid !== undefined) await hangUpProgram(this.pid, this.#isWrapped)
  }

  kill(): void {
    if (this.pid !== undefined) signalTo(-this.pid, 'SIGKILL')
  }
}
