import type { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { CliError } from '../../base/errors.ts'
import { systemCode } from '../../base/system/system-errors.ts'
import { startChild } from '../../platform/os/index.ts'
import type { CliContext } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'

/** How much of the end of a command's error output is kept for messages. */
const ERROR_CHARACTERS_MAX = 2_000

export interface RunOptions {
  /** Whether the user sees the command's output as it runs. */
  isShown?: boolean
  env?: CliContext['environment']
  onSpawn?: () => void
  /** Consumes the standard output. */
  read?: (output: Readable) => Promise<void>
}

export interface RunResult {
  isOk: boolean
  output: string
  /** The end of the error output. */
  errors: string
  /** The same on one line, or the exit status if there is none. */
  reason: string
}

const foundCommands = new WeakMap<CliContext['environment'], EngineCommand>()

/** The user's `docker` or `podman` command, with its contexts, logins and build cache. */
export class EngineCommand {
  readonly name: string
  /** The output of `--version`. Other commands need not wait for it. */
  #version = Promise.resolve('')
  readonly #cli: CliContext
  readonly #signal: AbortSignal

  private constructor(cli: CliContext, name: string, signal: AbortSignal) {
    this.#cli = cli
    this.name = name
    this.#signal = signal
  }

  /** Also true for a `docker` command that only starts Podman. */
  async isPodman(): Promise<boolean> {
    return /podman/i.test(await this.#version)
  }

  /** False if `save` is known to lack the option `--platform`, which came with Docker 28. */
  async maySavePlatform(): Promise<boolean> {
    return !(Number(/^Docker version (\d+)/.exec(await this.#version)?.[1]) < 28)
  }

  /** @throws {CliError} P2P_CLI_TOOL_FAILED if neither command is installed */
  static async find(cli: CliContext, signal: AbortSignal): Promise<EngineCommand> {
    const command = await EngineCommand.findIfInstalled(cli, signal)
    if (command) return command
    throw toolFailed(
      'Neither docker nor podman is installed on this machine, which needs one to build an image or to read a Compose file. Install one of them. A node can build the image of a service in p2p.yaml. To deploy a folder without its Dockerfile, set "container": false in manifest.json',
    )
  }

  static async findIfInstalled(cli: CliContext, signal: AbortSignal): Promise<EngineCommand | undefined> {
    const known = foundCommands.get(cli.environment)
    for (const name of known ? [known.name] : ['docker', 'podman']) {
      const command = new EngineCommand(cli, name, signal)
      try {
        if (known) command.#version = known.#version
        else await command.#askVersion()
        foundCommands.set(cli.environment, command)
        return command
      } catch (error) {
        if (systemCode(error) !== 'ENOENT') throw error
      }
    }
    return undefined
  }

  /** Resolves as soon as the command has started. @throws if it cannot be started */
  async #askVersion(): Promise<void> {
    const started = Promise.withResolvers<void>()
    const running = this.run(['--version'], { onSpawn: started.resolve })
    this.#version = running.then(
      ({ output }) => output,
      () => '',
    )
    await Promise.race([started.promise, running])
  }

  async isRunning(): Promise<boolean> {
    return (await this.run(['version'])).isOk
  }

  /** @throws {CliError} P2P_CLI_TOOL_FAILED if the engine does not respond */
  async requireEngine(): Promise<void> {
    const { isOk, reason } = await this.run(['version'])
    if (isOk) return
    throw toolFailed(
      `Cannot reach the container engine of this machine: ${reason}. Start it, and check that "${this.name} version" works`,
    )
  }

  /** Returns why the `compose` subcommand cannot resolve a Compose file, or undefined if it can. */
  async composeProblem(): Promise<{ cause: string; fix: string; isInstalled: boolean } | undefined> {
    const { isOk, output } = await this.run(['compose', 'version'])
    const command = `"${this.name} compose"`
    const fix = 'Install Docker Compose 2 or later'
    if (!isOk) return { cause: `${command} does not work on this machine`, fix, isInstalled: false }
    if (!/podman-compose version/.test(output)) return undefined
    const cause = `${command} runs podman-compose, which lacks "config --format"`
    return { cause, fix: `${fix}; Podman prefers it, and it needs no Docker`, isInstalled: true }
  }

  /** @throws if the command cannot be started; the error of `read`; an AbortError */
  async run(args: readonly string[], { isShown = false, env, onSpawn, read }: RunOptions = {}): Promise<RunResult> {
    const { stderr, environment, workingDirectory: cwd } = this.#cli
    const child = startChild(this.name, args, {
      cwd,
      env: { ...environment, ...env },
      stdio: ['ignore', 'pipe', 'pipe'],
      signal: this.#signal,
    })
    if (child.pid !== undefined) onSpawn?.()
    let errors = ''
    child.stderr.setEncoding('utf8').on('data', (part: string) => {
      errors = (errors + part).slice(-ERROR_CHARACTERS_MAX)
      if (isShown) stderr.write(part)
    })
    if (isShown) child.stdout.on('data', (part: Buffer) => stderr.write(part))
    const reading = read ? read(child.stdout).then(() => '') : isShown ? Promise.resolve('') : text(child.stdout)
    try {
      const [{ code, signal }, output] = await Promise.all([child.closed, reading])
      const reason = plain(
        errors
          .trim()
          .replaceAll(/\s*\n\s*/g, '; ')
          .replace(/\.$/, ''),
      )
      return { isOk: code === 0, output, errors, reason: reason || `it exited with ${code ?? signal}` }
    } finally {
      child.kill()
    }
  }
}

export function toolFailed(message: string): CliError {
  return new CliError('P2P_CLI_TOOL_FAILED', message)
}
