import type { StdioOptions } from 'node:child_process'
import { closeSync } from 'node:fs'
import { connect, type Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Child, type ChildExit, startChild } from '../../../platform/os/index.ts'
import { attachedStreams } from '../../containers/attached-streams.ts'
import { isGroupAlive } from '../../processes/linux-processes.ts'
import { openRealPath } from '../../processes/open-real-path.ts'
import type { OrphanGuard } from '../../processes/orphan-guard.ts'
import { openOutputPipes } from '../../processes/output/output-pipes.ts'
import { signalTo, type StopRule, stopProgram } from '../../processes/process-group.ts'
import type { HeldRunFacts, Launch, ParamsOf, ShimEvent } from '../protocol.ts'
import { HeldOutput } from './held-output.ts'

const GROUP_CHECK_MS = 50
const ATTACH_MS_MAX = 60_000
/** Maximum number of IPC messages that wait for the next node. Later ones are dropped. */
const MESSAGES_MAX = 2_000

/** A child process or a container's output, with the node's record of it. */
export class HeldRun {
  readonly outputs: readonly HeldOutput[]
  record: unknown
  isStopping = false
  isContainer = false
  readonly #id: string
  readonly #send: (event: ShimEvent) => boolean
  readonly #guard: OrphanGuard
  readonly #messages: unknown[] = []
  #child: Child | undefined
  #stopRule: StopRule | undefined
  #exit: ChildExit | undefined
  #closeOutput: (() => void) | undefined
  #isDrained = false
  #isReleased = false

  /** @param send returns whether a node is listening */
  constructor(id: string, send: (event: ShimEvent) => boolean, guard: OrphanGuard) {
    this.#id = id
    this.#send = send
    this.#guard = guard
    this.outputs = [0, 1].map(
      (stream) => new HeldOutput((text, atMs) => send({ type: 'output', run: id, stream, text, atMs })),
    )
  }

  /** Whether nothing is left to hold. */
  get isDone(): boolean {
    return this.#isReleased && this.outputs.every(({ isEmpty }) => isEmpty)
  }

  facts(): HeldRunFacts {
    return { run: this.#id, record: this.record, pid: this.#child?.pid, exit: this.#exit }
  }

  replay(): void {
    for (const output of this.outputs) output.replay()
    for (const message of this.#messages.splice(0)) this.#send({ type: 'message', run: this.#id, message })
    if (this.#isDrained) this.#send({ type: 'drained', run: this.#id })
  }

  /** @param sockets the descriptors of `launch.ports` */
  async spawn({ command, args, cwd, env, stop, owner, paths }: Launch, sockets?: readonly number[]): Promise<number> {
    const pipes = sockets ? undefined : await openOutputPipes(owner)
    const descriptors: number[] = []
    let child: Child
    try {
      const stdio: StdioOptions = sockets
        ? ['ignore', 'ignore', 'inherit', 'ipc', ...sockets]
        : ['ignore', ...(pipes?.writeFds ?? (['pipe', 'pipe'] as const))]
      for (const path of paths?.list ?? []) descriptors.push(openRealPath(path))
      if (paths) stdio.push(...Array<'ignore'>(paths.firstFd - stdio.length).fill('ignore'), ...descriptors)
      child = startChild(command, args, { cwd, env, stdio, detached: true })
    } catch (error) {
      for (const stream of [pipes?.stdout, pipes?.stderr]) stream?.destroy()
      throw error
    } finally {
      pipes?.closeWriteFds()
      for (const descriptor of descriptors) closeSync(descriptor)
    }
    const { stdout, stderr } = pipes ?? child
    const streams = [stdout, stderr].filter((stream) => stream !== null && stream !== undefined)
    for (const [index, stream] of streams.entries()) this.outputs[index]?.read(stream)
    this.#follow(Promise.all(streams.map((stream) => new Promise((closed) => stream.once('close', closed)))), () => {
      for (const stream of streams) stream.destroy()
    })
    const { pid } = child
    if (pid === undefined) throw await child.exited.catch((error: unknown) => error)
    this.#guard.add(pid)
    this.#child = child
    this.#stopRule = stop
    child.onMessage((message) => {
      const isSent = this.#send({ type: 'message', run: this.#id, message })
      if (!isSent && this.#messages.length < MESSAGES_MAX) this.#messages.push(message)
    })
    void child.exited.then(async (exit) => {
      if (!this.isStopping) signalTo(-pid, 'SIGKILL')
      await groupEnded(pid)
      this.#guard.remove(pid)
      this.#exit = exit
      this.#send({ type: 'exit', run: this.#id, exit })
    })
    return pid
  }

  async attach({ socketPath, path, isTerminal }: ParamsOf<'attach'>): Promise<void> {
    this.isContainer = true
    const streams = attachedStreams(await upgradedConnection(socketPath, path), isTerminal)
    if (this.#isReleased) return streams.close()
    this.#closeOutput?.()
    for (const [index, stream] of [streams.stdout, streams.stderr].entries()) this.outputs[index]?.read(stream)
    this.#follow(streams.ended, () => {
      streams.close()
      for (const stream of [streams.stdout, streams.stderr]) stream.destroy()
    })
  }

  send(message: object): void {
    this.#child?.send(message)
  }

  /** Stops the process gracefully, as the node would. */
  async stop(): Promise<void> {
    const pid = this.#child?.pid
    if (pid === undefined || !this.#stopRule || this.#exit) return
    this.isStopping = true
    // No node reads the output any more, and a program that waits to write could not stop.
    const discarding = setInterval(() => this.#discardOutput(), GROUP_CHECK_MS)
    const limit = setTimeout(() => signalTo(-pid, 'SIGKILL'), this.#stopRule.timeoutMs)
    await stopProgram(pid, this.#stopRule)
    await groupEnded(pid)
    clearTimeout(limit)
    clearInterval(discarding)
  }

  /** Kills whatever is left, and stops reading. */
  release(): void {
    this.#isReleased = true
    const pid = this.#child?.pid
    if (pid !== undefined && !this.#exit) signalTo(-pid, 'SIGKILL')
    this.#closeOutput?.()
  }

  #discardOutput(): void {
    for (const output of this.outputs) {
      output.clear()
      output.commit(0)
    }
  }

  #follow(ended: Promise<unknown>, close: () => void): void {
    this.#closeOutput = close
    this.#isDrained = false
    void ended.then(() => {
      if (this.#closeOutput !== close) return
      this.#isDrained = true
      this.#send({ type: 'drained', run: this.#id })
    })
  }
}

async function groupEnded(group: number): Promise<void> {
  while (await isGroupAlive(group)) await sleep(GROUP_CHECK_MS)
}

/** Opens a container's streams. It does without `node:http`, which would add to the memory of every shim. */
function upgradedConnection(socketPath: string, path: string): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = connect({ path: socketPath, allowHalfOpen: true })
    const fail = (reason: string): void => void socket.destroy(new Error(reason))
    const limit = setTimeout(fail, ATTACH_MS_MAX, `no response within ${ATTACH_MS_MAX / 1_000} s`)
    const onEnd = (): void => fail('the connection was closed')
    let head = Buffer.alloc(0)
    const onData = (bytes: Buffer): void => {
      head = Buffer.concat([head, bytes])
      const end = head.indexOf('\r\n\r\n')
      if (end === -1) return
      const status = head.toString('latin1', 0, head.indexOf('\r\n'))
      if (!/^HTTP\/1\.\d (101|200)/.test(status)) return fail(status)
      clearTimeout(limit)
      socket.pause().off('data', onData).off('end', onEnd)
      socket.unshift(head.subarray(end + 4))
      resolve(socket)
    }
    socket.on('error', reject).on('data', onData).on('end', onEnd)
    socket.once('close', () => clearTimeout(limit))
    socket.write(
      `POST ${path} HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Length: 0\r\n\r\n`,
    )
  })
}
