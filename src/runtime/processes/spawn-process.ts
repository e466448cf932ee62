import type { StdioOptions } from 'node:child_process'
import { closeSync } from 'node:fs'
import { constants, setPriority } from 'node:os'
import type { Socket } from 'node:net'
import type { Duplex, Readable, Writable } from 'node:stream'
import { messageOf } from '../../base/errors.ts'
import type { Clock } from '../../base/time.ts'
import type { SecretMask } from '../../base/secrets/secret-mask.ts'
import {
  asWorkload,
  type Child,
  invocationOf,
  openWindowsGroup,
  startChild,
  turnToStart,
  type WindowsGroup,
} from '../../platform/os/index.ts'
import { childEnvironment, mergeVariables, TEMPORARY_VARIABLES } from './child-environment.ts'
import { deferVariables } from './deferred-variables.ts'
import { servicePath } from './service-path.ts'
import type { ControlGroup, ControlGroups, ResourceLimits } from './control-groups.ts'
import { confinedCommand } from './confinement.ts'
import { type ProcessExit, withSignal } from './exit-text.ts'
import { type OrphanReaper, MARK_VARIABLE } from './orphan-reaper.ts'
import { GATE, GATE_FD, watchLease } from './lease-watchdog.ts'
import type { RunLease } from '../service-spec.ts'
import { openLink } from './link-socket.ts'
import { familyOf, isGroupAlive, memoryOf, statOf } from './linux-processes.ts'
import type { MemoryWatch } from './memory-watch.ts'
import type { OrphanGuard } from './orphan-guard.ts'
import { hangUpProgram, signalProgram, signalTo, stopProgram } from './process-group.ts'
import { type SystemTools } from './system-tools.ts'
import { hiddenPathAdvice } from './hidden-paths.ts'
import { FIRST_MOUNT_FD, openSandbox, type Sandbox } from './sandbox.ts'
import { type Confinement, type ForeignPaths, grantedPaths } from './sandbox-view.ts'
import { type ServiceLog } from './output/service-log.ts'
import { readLines } from './output/output-lines.ts'
import { closedDirectoryAbove } from './private-mounts.ts'
import { openInputPipe, openOutputPipes, type OutputPipes } from './output/output-pipes.ts'

export interface RunUsage {
  memoryBytes: number
  /** Whether the kernel enforces `limits.memoryMb`. */
  isMemoryLimited?: boolean
  /** Total CPU time. */
  cpuMs: number
  /** Current number of processes; undefined if they cannot be counted. */
  processes?: number
}

const OUTPUT_WAIT_MS_MAX = 1_000
/** How often to poll a process group that is stopping. Polling is needed because the system reports exits only for direct children. */
const GROUP_CHECK_MS = 50

export interface SpawnNeeds {
  clock: Clock
  tools: SystemTools
  /** Undefined if no control group is delegated to this node. */
  groups: ControlGroups | undefined
  foreignPaths(): ForeignPaths
  guard: OrphanGuard
  reaper: OrphanReaper
  memory: MemoryWatch
}

export interface SpawnRequest {
  instance: string
  command: readonly string[]
  cwd: string
  env: Readonly<Record<string, string>>
  confinement: Confinement
  /**
   * Receives data from the control socket, which is file descriptor 3 of the process. If absent, the process gets neither the control socket
   * nor the HTTP socket (descriptor 4).
   */
  takeLink?: ((bytes: Buffer) => void) | undefined
  limits: ResourceLimits
  /** If set, the process starts only while this lease is held, and is killed when the lease runs out. */
  lease?: RunLease | undefined
  /** Receives the output line by line. */
  log: ServiceLog
  mask?: SecretMask | undefined
  /** Receives the output instead of `log`. */
  takeOutput?: ((stdout: Readable, stderr: Readable) => void) | undefined
  /** Receives the process's standard input. If absent, the process has no input. */
  takeInput?: ((stdin: Writable) => void) | undefined
}

/**
 * Starts a process in its own process group. The group is killed when the service or the node stops. Uses a sandbox if the machine supports
 * sandboxing.
 */
export async function spawnProcess(needs: SpawnNeeds, request: SpawnRequest): Promise<SpawnedProcess> {
  const sandbox = await sandboxOf(needs, request)
  try {
    return await spawnConfined(needs, request, sandbox)
  } finally {
    for (const descriptor of sandbox?.descriptors ?? []) closeSync(descriptor)
  }
}

/** @returns undefined if the machine has no sandbox */
export async function sandboxOf(needs: SpawnNeeds, { confinement }: SpawnRequest): Promise<Sandbox | undefined> {
  const foreign = needs.foreignPaths()
  if (needs.tools.bwrap !== undefined) return openSandbox(confinement, foreign, needs.tools)
  // The Node.js permission model follows links too, so a path that leaves its grant is refused here as well.
  grantedPaths(confinement, foreign)
  return undefined
}

/** Returns the command that runs the request within its permissions and limits, and the variables that this command needs. */
export async function confine(
  { tools, groups }: SpawnNeeds,
  request: SpawnRequest,
  sandbox: Sandbox | undefined,
): Promise<{ words: string[]; first: string; variables: Variables; group: ControlGroup | undefined }> {
  const { cwd } = request
  const { user, folder, dataDirectory } = request.confinement
  const closed = user && (closedDirectoryAbove(dataDirectory) ?? closedDirectoryAbove(folder))
  const program = deferVariables(request)
  const confined = confinedCommand(program.command, request.confinement, { tools, sandbox, cwd, closed })
  const group = await limitingGroup(groups, request)
  return {
    words: asWorkload([...(group?.entry ?? []), ...confined]),
    first: confined[0] as string,
    variables: program.env,
    group,
  }
}

type Variables = Readonly<Record<string, string>>

export function environmentOf(
  { reaper, tools }: SpawnNeeds,
  { instance }: SpawnRequest,
  layers: readonly (Variables | undefined)[],
): Record<string, string> {
  const inherited = childEnvironment(process.env)
  // A sandbox has its own /tmp, and hides the node's temporary folder.
  if (tools.bwrap !== undefined) for (const name of TEMPORARY_VARIABLES) delete inherited[name]

  return mergeVariables([
    // Otherwise Python buffers its output until it has 8 KiB.
    { PYTHONUNBUFFERED: '1' },
    inherited,
    { PATH: servicePath() },
    ...layers,
    { [MARK_VARIABLE]: reaper.markOf(instance) },
  ])
}

async function spawnConfined(
  needs: SpawnNeeds,
  request: SpawnRequest,
  sandbox: Sandbox | undefined,
): Promise<SpawnedProcess> {
  const { lease, cwd } = request
  if (lease && !lease.isHeld()) throw new Error('this node does not hold the singleton lease')
  const gate = lease ? GATE : []
  const { user } = request.confinement
  const { words, first, variables, group } = await confine(needs, request, sandbox)
  const { command, args, env, windowsVerbatimArguments } = invocationOf([...gate, ...words])
  const output = await openOutputPipes(user)
  const input = request.takeInput && (await openInputPipe(user))
  const link = request.takeLink && (await openLink(request.takeLink))
  const windows = await openWindowsGroup(first, request.env['NODE_OPTIONS'], request.takeLink !== undefined)
  const stdio: StdioOptions = [
    request.takeInput ? (input?.readFd ?? 'pipe') : 'ignore',
    ...(output?.writeFds ?? (['pipe', 'pipe'] as const)),
    // On Windows, a pending read on a plain pipe blocks writes to it. Elsewhere, 'overlapped' is the same as 'pipe'.
    ...(request.takeLink ? [link?.far ?? ('overlapped' as const), 'overlapped' as const] : []),
  ]
  if (gate.length > 0) stdio.push(...Array<'ignore'>(GATE_FD - stdio.length).fill('ignore'), 'pipe')
  if (sandbox?.descriptors.length)
    stdio.push(...Array<'ignore'>(FIRST_MOUNT_FD - stdio.length).fill('ignore'), ...sandbox.descriptors)

  await turnToStart()
  try {
    const child = startChild(command, args, {
      cwd,
      env: environmentOf(needs, request, [variables, env, windows?.env]),
      stdio,
      // `detached` creates a process group. It is not set on Windows, where it would remove the process from the node's job object. That job
      // object kills the process when the node exits.
      detached: process.platform !== 'win32',
      windowsHide: true,
      windowsVerbatimArguments,
    })
    const stdin = input?.stdin ?? child.stdin
    if (stdin) request.takeInput?.(stdin)
    return new SpawnedProcess(needs, request, { child, output, group, link: link?.near, windows, sandbox })
  } catch (error) {
    windows?.kill(undefined)
    throw error
  } finally {
    output?.closeWriteFds()
    input?.closeReadFd()
    link?.far.destroy()
  }
}

interface StartedProcess {
  sandbox: Sandbox | undefined
  child: Child
  output: OutputPipes | undefined
  group: ControlGroup | undefined
  link: Socket | undefined
  windows: WindowsGroup | undefined
}

/** A process of a service, with all its descendants. */
export class SpawnedProcess {
  readonly #needs: SpawnNeeds
  readonly #child: Child
  readonly #output: readonly Readable[]
  readonly #group: ControlGroup | undefined
  readonly #windows: WindowsGroup | undefined
  /**
   * Whether a caller reads the output at its own pace. If so, the wait for the remaining output has no time limit and is interrupted only by
   * `kill`.
   */
  readonly #hasReader: boolean
  readonly #killed = Promise.withResolvers<void>()
  readonly #isWrapped: boolean
  readonly #sandbox: Sandbox | undefined
  #isTerminated = false
  /** The control socket, for writing to the process. */
  readonly socket: Socket | undefined
  /** Resolves when the whole process group has exited. Rejects if the process could not be started. */
  readonly exited: Promise<ProcessExit>

  constructor(
    needs: SpawnNeeds,
    request: SpawnRequest,
    { child, output, group, link, windows, sandbox }: StartedProcess,
  ) {
    this.#sandbox = sandbox
    this.#needs = needs
    this.#child = child
    this.#group = group
    this.#windows = windows
    this.#hasReader = request.takeOutput !== undefined
    this.#isWrapped = needs.tools.bwrap !== undefined
    const { stdout, stderr } = output ?? child
    const { takeLink } = request
    this.socket = link ?? (takeLink && (child.stdio[3] as Socket))
    if (takeLink && !link) this.socket?.on('data', takeLink)
    this.#output = [stdout, stderr, link].filter((stream) => stream !== null && stream !== undefined)
    this.exited = this.#follow(request)
    const { clock } = needs
    const { log, mask } = request
    const onLine = (line: { level: Parameters<ServiceLog['write']>[0]; message: string; fields: object }): void =>
      log.write(line.level, line.message, { ...line.fields })
    if (stdout && stderr && request.takeOutput) {
      request.takeOutput(stdout, stderr)
      return
    }
    log.adviseWith((line) => {
      const advice = this.adviceFor(line)
      return advice && `Missing permission: ${advice}`
    })
    const isRunning = (): boolean => child.isRunning()
    if (stdout) readLines(stdout, { clock, level: 'INFO', onLine, mask, isRunning })
    if (stderr) readLines(stderr, { clock, level: 'WARNING', onLine, mask, isRunning })
  }

  /** PID of the process, or of its sandbox if it has one. */
  get pid(): number | undefined {
    return this.#child.pid
  }

  get web(): Duplex | undefined {
    return (this.#child.stdio[4] as Duplex | null | undefined) ?? undefined
  }

  /** If the line is an error about a path that the sandbox hides, returns advice that names the grant. */
  adviceFor(line: string): string | undefined {
    return this.#sandbox && hiddenPathAdvice(this.#sandbox.view, line)
  }

  usage(): Promise<RunUsage | undefined> {
    return usageOf(this.#child.pid, this.#group !== undefined)
  }

  /**
   * Signals the processes, which then have until `kill` is called to shut down gracefully.
   * @param timeoutMs the time until `kill`, to signal the main process first. Without it, all processes are signalled, as by a terminal.
   */
  terminate(signal: NodeJS.Signals, timeoutMs?: number): void {
    const { pid } = this.#child
    if (pid === undefined) return
    this.#isTerminated = true
    if (this.#windows) return this.#windows.terminate(this.#child, signal)
    const isWrapped = this.#isWrapped
    void (timeoutMs === undefined
      ? signalProgram(pid, signal, isWrapped)
      : stopProgram(pid, { signal, timeoutMs, isWrapped }))
  }

  async hangUp(): Promise<void> {
    const { pid } = this.#child
    if (pid !== undefined) await hangUpProgram(pid, this.#isWrapped)
  }

  /** Sends SIGKILL to the whole group. */
  kill(): void {
    this.#killGroup()
    this.#killed.resolve()
  }

  #killGroup(): void {
    const { pid } = this.#child
    if (this.#windows) this.#windows.kill(this.#child)
    else if (pid !== undefined) signalTo(-pid, 'SIGKILL')
  }

  async #follow({ instance, limits, lease }: SpawnRequest): Promise<ProcessExit> {
    const { guard, reaper, memory } = this.#needs
    const child = this.#child
    const group = this.#group
    const { pid } = child
    if (pid !== undefined && limits.cpus !== undefined && !group) lowerPriority(pid)
    const unwatch = lease && pid !== undefined ? watchLease(child, lease, () => this.kill()) : undefined
    const isLimited = group !== undefined && limits.memoryMb !== undefined
    const explain =
      pid === undefined ? undefined : memory.add({ instance, pid, controlGroup: group?.directory, isLimited })
    const streams = this.#output.map((stream) => new Promise((resolve) => stream.once('close', resolve)))
    const closed = Promise.allSettled([child.closed, ...streams])
    if (pid !== undefined) {
      guard.add(pid)
      void reaper.began(pid, instance)
    }
    const exit = await child.exited.catch(async (error: unknown) => {
      this.#killGroup()
      await group?.remove()
      throw error
    })
    if (pid !== undefined) {
      if (this.#isTerminated) await this.#groupEnded(pid)
      this.#killGroup()
      guard.remove(pid)
      unwatch?.()
      await Promise.all([reaper.ended(pid), this.#awaitOutput(closed)])
    }
    const ranOutOfMemory = (await group?.ranOutOfMemory()) ?? false
    const ended = withSignal({ ...exit, ranOutOfMemory }, this.#isWrapped)
    const explained = explain?.(ended) ?? ended
    await group?.remove()
    return explained
  }

  /** Waits a limited time for the remaining output, because a daemon that left the group may keep the pipe open. */
  async #awaitOutput(closed: Promise<unknown>): Promise<void> {
    if (this.#hasReader) await Promise.race([closed, this.#killed.promise])
    const waited = Promise.withResolvers<void>()
    const limit = this.#needs.clock.after(OUTPUT_WAIT_MS_MAX, () => waited.resolve())
    await Promise.race([closed, waited.promise])
    limit.cancel()
    for (const stream of [...this.#child.stdio, ...this.#output]) stream?.destroy()
  }

  /**
   * Waits for the rest of the process group to exit, because the children of a shell or master process may still be saving data. `kill` cuts
   * the wait short.
   */
  async #groupEnded(group: number): Promise<void> {
    while (this.#windows?.isAlive() ?? (await isGroupAlive(group))) {
      await new Promise<void>((resolve) => this.#needs.clock.after(GROUP_CHECK_MS, resolve))
    }
  }
}

/** Measures a process with its descendants. */
export async function usageOf(pid: number | undefined, isMemoryLimited: boolean): Promise<RunUsage | undefined> {
  if (pid === undefined || process.platform !== 'linux') return undefined
  const family = await familyOf(pid)
  const [memoryBytes, stats] = await Promise.all([memoryOf(family), Promise.all(family.map(statOf))])
  const known = stats.filter((stat) => stat !== undefined)
  if (known.length === 0) return undefined
  return {
    memoryBytes,
    isMemoryLimited,
    cpuMs: known.reduce((sum, { cpuMs }) => sum + cpuMs, 0),
    processes: known.length,
  }
}

export function lowerPriority(pid: number): void {
  try {
    setPriority(pid, constants.priority.PRIORITY_LOW)
  } catch {
    // The process has already exited.
  }
}

/** Creates the control group for an instance. For each limit that cannot be enforced, writes a warning to the service's log. */
async function limitingGroup(
  groups: ControlGroups | undefined,
  { instance, limits, takeLink, log }: Pick<SpawnRequest, 'instance' | 'limits' | 'takeLink' | 'log'>,
): Promise<ControlGroup | undefined> {
  const { memoryMb, cpus } = limits
  const warn = (text: string): void => log.note(text)
  try {
    if (groups) return await groups.create(instance, limits)
  } catch (error) {
    warn(`Failed to set kernel resource limits: ${messageOf(error)}`)
  }
  if (cpus !== undefined) {
    warn(
      'limits.cpus cannot be enforced because no cgroup v2 is delegated to this node; running at low priority instead',
    )
  }
  if (memoryMb !== undefined && process.platform !== 'linux' && !takeLink) {
    warn('limits.memoryMb cannot be enforced for programs on this operating system')
  }
  return undefined
}
