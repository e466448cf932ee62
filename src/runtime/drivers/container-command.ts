import type { Socket } from 'node:net'
import { messageOf, RpcError } from '../../base/errors.ts'
import { abortAfter, delay, untilAborted } from '../../base/time.ts'
import { attachedStreams } from '../containers/attached-streams.ts'
import type { MountNeeds } from '../containers/container-mounts.ts'
import { type EngineClient, ignoreStatuses } from '../containers/engine-client.ts'
import { withSignal } from '../processes/exit-text.ts'
import { familyOf, innerPidOf } from '../processes/linux-processes.ts'
import { isWatched, type RunWatch } from '../writes/write-watch.ts'
import { signalScript } from './children-first.ts'
import { Container, localPidOf } from './container.ts'
import type { DriverNeeds } from './driver-needs.ts'
import type { ExecResult, ExecRequest, RunSpec } from './instance-run.ts'
import { commandOutput } from './exec-command.ts'

/** An engine closes a command's streams shortly before it records the exit code. */
const POLL_MS = 100
const SIGNAL_MS_MAX = 30_000
/** How container runtimes report a command that does not exist. */
const NOT_FOUND = /exec: .*(executable file not found|no such file or directory)|executable file .* not found/i
const NOT_FOUND_CODE = 127

type CommandNeeds = DriverNeeds & MountNeeds

/** A command that has started in a container. */
interface StartedProcess {
  socket: Socket
  /** Path of the command or container in the engine's API. */
  path: string
  signal(name: NodeJS.Signals): Promise<void>
  exitCode(firstOutput: string): Promise<number>
}

interface ExecFacts {
  Running: boolean
  ExitCode: number | null
  Pid: number
}

/**
 * Runs a command in a running container.
 * @param onCreated receives the command's path in the engine's API before it starts
 * @throws {EngineError}; the abort reason
 */
export async function runInContainer(
  needs: CommandNeeds,
  container: string,
  request: ExecRequest,
  onCreated?: (path: string) => void,
): Promise<ExecResult> {
  const { client } = needs.engine
  const { words, env, isTerminal } = commandOf(request)
  const Env = Object.entries(env).map(([name, value]) => `${name}=${value}`)
  const settings = { Cmd: words, Env, Tty: isTerminal, AttachStdin: request.takeInput !== undefined }
  request.signal.throwIfAborted()
  const { path, socket } = await exec(client, container, settings, onCreated)
  const inspect = () => client.call<ExecFacts>('GET', `${path}/json`)
  return follow(needs, container, request, {
    socket,
    path,
    signal: (name) => signalCommand(needs, container, path, name, () => !socket.destroyed),
    async exitCode(firstOutput) {
      for (;;) {
        const facts = await inspect().catch(ignoreStatuses(404))
        // The command was killed with its container.
        if (!facts) return 137
        // Docker reports 126 for every command that it cannot start.
        if (facts.ExitCode === 126 && facts.Pid === 0 && NOT_FOUND.test(firstOutput)) return NOT_FOUND_CODE
        if (!facts.Running && facts.ExitCode !== null) return facts.ExitCode
        await delay(needs.clock, POLL_MS, request.signal)
      }
    },
  })
}

/**
 * Signals a command and its descendants from inside the container. The API cannot signal a command, and the node may not signal the processes
 * of other users.
 * @throws {EngineError}
 */
export function signalCommand(
  needs: CommandNeeds,
  container: string,
  path: string,
  name: NodeJS.Signals,
  mayBeStarting = (): boolean => false,
): Promise<void> {
  const late = (): Error => new Error(`The container engine did not deliver ${name} within ${SIGNAL_MS_MAX / 1_000} s`)
  return abortAfter(needs.clock, SIGNAL_MS_MAX, { late }, (signal) =>
    untilAborted(deliver(needs, container, path, name, mayBeStarting), signal),
  )
}

async function deliver(
  { engine: { client }, clock }: CommandNeeds,
  container: string,
  path: string,
  name: NodeJS.Signals,
  mayBeStarting: () => boolean,
): Promise<void> {
  const inspect = () => client.call<ExecFacts>('GET', `${path}/json`)
  let facts = await inspect()
  for (let tries = 0; facts.Pid === 0 && mayBeStarting() && tries < 20; tries++)
    facts = await delay(clock, POLL_MS).then(inspect)
  const family = facts.Running && facts.Pid > 0 ? await familyOf(facts.Pid) : []
  const pids = (await Promise.all(family.map(innerPidOf))).filter((pid) => pid !== undefined)
  if (pids.length === 0) return
  const killer = await exec(client, container, {
    Cmd: ['sh', '-c', signalScript(name, pids)],
    Tty: false,
  })
  await new Promise((resolve) => killer.socket.resume().once('end', resolve).once('close', resolve))
  killer.socket.destroy()
}

/**
 * Runs a command in a new container, with a service's image, variables, files and volumes.
 * @throws {RpcError} P2P_SERVICE_LOAD_FAILED; {EngineError}; the abort reason
 */
export async function runInNewContainer(
  needs: CommandNeeds,
  runSpec: RunSpec,
  request: ExecRequest,
): Promise<ExecResult> {
  const {
    words: [command = '', ...args],
    env,
    isTerminal,
  } = commandOf(request)
  const { isRelease = false, signal } = request
  if (isRelease) await needs.writes?.requireSpace(runSpec.spec, 'change')

  const hasInput = request.takeInput !== undefined
  const container = new Container(needs, runSpec, await needs.engine.reserve(`${runSpec.spec.name}-command`))
  const writes =
    isRelease && isWatched(runSpec.spec)
      ? await needs.writes?.watch({ ...runSpec, isRelease }, { container: container.name })
      : undefined
  container.isWatched = writes !== undefined

  let socket: Socket | undefined
  try {
    await container.create({}, signal, { command, args, env, isRelease, hasInput, isTerminal })
    socket = await container.attach(hasInput)
    const pid = localPidOf(await container.start())
    if (pid !== undefined) void writes?.started(pid)

    return await follow(needs, runSpec.spec.name, request, {
      socket,
      path: `/containers/${container.name}`,
      signal: (name) => container.signal(name),
      exitCode: async () => (await container.wait(signal)).ExitCode,
    })
  } catch (error) {
    if (!NOT_FOUND.test(messageOf(error))) throw error
    throw new RpcError('P2P_SERVICE_START_FAILED', `${command}: command not found in the image`, {
      reason: 'command-not-found',
    })
  } finally {
    socket?.destroy()
    await (writes ? retire(container, writes) : container.remove())
  }
}

/** The deploy does not wait while the files are set aside. The watch retries whatever the engine fails to do. */
async function retire(container: Container, writes: RunWatch): Promise<void> {
  try {
    await container.retire()
  } finally {
    await writes.ended(() => container.remove())
  }
}

function commandOf({ command, args, env = {}, terminal }: ExecRequest) {
  if (!terminal) return { words: [command, ...args], env, isTerminal: false }
  return { words: terminal.command, env: { TERM: terminal.type }, isTerminal: true }
}

async function exec(
  client: EngineClient,
  container: string,
  settings: { Tty: boolean } & Record<string, unknown>,
  onCreated?: (path: string) => void,
) {
  const body = { AttachStdout: true, AttachStderr: true, ...settings }
  const { Id } = await client.call<{ Id: string }>('POST', `/containers/${container}/exec`, { body })
  const path = `/exec/${Id}`
  onCreated?.(path)
  return { path, socket: await client.attach(`${path}/start`, { body: { Detach: false, Tty: settings.Tty } }) }
}

async function follow(
  needs: CommandNeeds,
  service: string,
  request: ExecRequest,
  started: StartedProcess,
): Promise<ExecResult> {
  const { signal, terminal } = request
  const streams = attachedStreams(started.socket, terminal !== undefined)
  const output = commandOutput(needs, service, request)
  output.take(streams.stdout, streams.stderr)
  request.takeInput?.(streams.stdin)
  const send = (name: NodeJS.Signals): Promise<void> =>
    started
      .signal(name)
      .catch((error: unknown) =>
        needs.log.warning('Failed to signal a command in a container', { reason: messageOf(error) }),
      )
  request.takeSignals?.((name) => void send(name))
  if (terminal) {
    // This fails if the command has already exited.
    needs.engine.client
      .call('POST', `${started.path}/resize`, { query: { w: terminal.columns, h: terminal.rows } })
      .catch(() => {})
  }
  try {
    await untilAborted(streams.ended, signal)
    signal.throwIfAborted()
    return {
      exit: withSignal({ code: await started.exitCode(streams.firstOutput()), signal: null }, true),
      tail: output.log.tail,
    }
  } finally {
    if (signal.aborted) {
      // Docker answers no request about a command that has exited while its output is unread.
      streams.discardOutput()
      await send('SIGKILL')
    }
    streams.close()
  }
}
