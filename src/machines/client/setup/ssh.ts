import { createReadStream } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { PassThrough, Readable } from 'node:stream'
import { CliError } from '../../../base/errors.ts'
import { systemCode } from '../../../base/system/system-errors.ts'
import { runChild, startChild, createLineReader } from '../../../platform/os/index.ts'
import type { CliContext } from '../../../client/context.ts'
import { packageRoot } from '../../../client/package-root.ts'
import { plain } from '../../../client/terminal/style.ts'
import { commandLine } from '../../../client/run-tool.ts'

/** A function of templates/install/setup.sh. */
export type SetupStep =
  | 'inspect'
  | 'listen'
  | 'probe'
  | 'open_firewall'
  | 'prepare'
  | 'enable_updates'
  | 'start'
  | 'run_probes'
  | 'make_mounted_directory'
  | 'replace_recovery_key'
  | 'mark'
  | 'list_directory'
  | 'read_file'
  | 'note_succession'
  | 'restore_vault'
  | 'update_docker'
  | 'reboot_machine'

/** The values that a step has reported, by name. */
export type SetupFacts = ReadonlyMap<string, string>

interface Exit {
  code: number | null
  /** Standard error, preceded by standard output unless our script ran. A cloud image names the right user there. */
  errors: string
}

const EXIT_SSH = 255
const EXIT_NEEDS_PASSWORD = 77
const EXIT_NO_SUDO = 78
/** Long enough to install Docker, or to upload the archive, over a slow link. */
const COMMAND_MS_MAX = 45 * 60_000
const SUDO_MS_MAX = 60_000
const FACTS_MAX = 4_096
const ERROR_CHARACTERS_MAX = 4_000
const UPLOAD = 'mkdir -p /opt && rm -f /opt/p2p-core.upload && cat >/opt/p2p-core.upload'
/** Runs `$1` as root. */
const AS_ROOT = `[ "$(id -u)" = 0 ] && exec sh -c "$1"; command -v sudo >/dev/null || exit ${EXIT_NO_SUDO}; sudo -n sh -c : || exit ${EXIT_NEEDS_PASSWORD}; exec sudo -n sh -c "$1"`
const IS_ROOT = 'p2p-is-root'
/** Discards the input up to an empty line. If sudo has not asked for the password after all, it must not reach the command. */
const SKIP_PASSWORD = 'while IFS= read -r line && [ -n "$line" ]; do :; done'

/** Whether `ssh` would take the text as a destination, and neither it nor a ProxyCommand could take it as anything else. */
export function isDestination(text: string): boolean {
  const [, scheme, host = ''] = /^(ssh:\/\/)?(?:\w[\w.@-]*@)?([^@]+)$/.exec(text) ?? []
  return scheme
    ? /^(\w[\w.-]*|\[[\da-f:.]+\])(:\d+)?$/i.test(host)
    : /^\w[\w.-]*$/.test(host) || /^[\da-f]*:[\da-f]*:[\da-f:.]*$/i.test(host)
}

/** Returns the script for a step. The variables are quoted, so their values are never run. */
export async function stepScript(step: SetupStep, variables: Readonly<Record<string, string>>): Promise<string> {
  const files = ['machine.sh', 'setup.sh'].map((name) => join(packageRoot(), 'templates', 'install', name))
  const functions = await Promise.all(files.map((file) => readFile(file, 'utf8')))
  const assignments = Object.entries(variables).map(([name, value]) => `${name}=${commandLine([value])}`)
  // The shell parses the whole group before it runs any of it, so a truncated script has no effect.
  return [...functions, '{', ...assignments, `step ${step} </dev/null`, '}\n'].join('\n')
}

/** Runs commands as root on one machine, through the system's `ssh`. Only constant text goes on a command line. */
export class SshConnection {
  readonly destination: string
  readonly #cli: CliContext
  readonly #options: readonly string[]
  #sudoPassword: string | undefined

  /** @param socket the path of a socket through which all commands share one sign-in */
  constructor(cli: CliContext, destination: string, socket: string) {
    this.destination = destination
    this.#cli = cli
    this.#options = [
      'ControlMaster=auto',
      `ControlPath="${socket.replaceAll('%', '%%')}"`,
      'ControlPersist=120',
      'ConnectTimeout=15',
      'ServerAliveInterval=10',
      'ServerAliveCountMax=3',
      'ClearAllForwardings=yes',
      'RemoteCommand=none',
      ...(cli.input.isTTY ? [] : ['BatchMode=yes']),
    ].flatMap((option) => ['-o', option])
  }

  /** Returns the machine's hostname or address, after `~/.ssh/config` has been applied. */
  async host(): Promise<string> {
    const { stdout } = await this.#control('-G')
    return /^hostname (.+)$/m.exec(stdout)?.[1] ?? this.destination
  }

  /**
   * Signs in, which may prompt.
   * @returns whether sudo needs a password
   * @throws {CliError} with the cause and the fix
   */
  async open(): Promise<boolean> {
    const { code, errors } = await this.#ssh(withoutPassword('true'), Readable.from([]), () => {})
    if (code !== 0 && code !== EXIT_NEEDS_PASSWORD) throw sshFailure(this.destination, code, errors)
    return code === EXIT_NEEDS_PASSWORD
  }

  /** Tries a password once, and keeps it in memory if sudo accepts it. @throws {CliError} P2P_CLI_NOT_ROOT if sudo refuses */
  async useSudoPassword(password: string): Promise<void> {
    const { code, errors } = await this.#ssh(withPassword('true'), Readable.from([`${password}\n`]), () => {})
    if (code === EXIT_SSH || code === null) throw sshFailure(this.destination, code, errors)
    if (code !== 0)
      throw new CliError(
        'P2P_CLI_NOT_ROOT',
        `${this.destination} cannot use sudo (${linesOf(errors).at(-1) ?? 'it was refused'}). Check the password and that the user is in the group sudo, or connect as root`,
      )
    this.#sudoPassword = password
  }

  async close(): Promise<void> {
    await this.#control('-O', 'exit').catch(() => {})
  }

  /** @throws {CliError} P2P_CLI_UNREACHABLE, P2P_CLI_NOT_ROOT or P2P_CLI_TOOL_FAILED */
  async step(
    step: SetupStep,
    variables: Readonly<Record<string, string>>,
    onProgress: (text: string) => void = (text) => this.#cli.stderr.write(`${this.destination}: ${text}\n`),
  ): Promise<SetupFacts> {
    const facts = new Map<string, string>()
    const said = await this.#run('exec sh', Readable.from([await stepScript(step, variables)]), (line) => {
      const [, name, encoded = ''] = /p2p-fact (\S+) (\S*)$/.exec(line) ?? []
      if (name === undefined) return
      const value = Buffer.from(encoded, 'base64').toString()
      if (name === 'progress') onProgress(plain(value))
      else if (facts.size < FACTS_MAX) facts.set(name, value)
    })
    if (facts.has('done')) return facts
    throw new CliError(
      'P2P_CLI_TOOL_FAILED',
      [`${this.destination} did not run the commands. Check that its account has a shell`, ...linesOf(said)].join(
        '\n  ',
      ),
    )
  }

  /** Uploads the archive that the step `prepare` installs. */
  async upload(file: string): Promise<void> {
    await this.#run(UPLOAD, createReadStream(file), () => {})
  }

  #control(...words: string[]): Promise<{ stdout: string }> {
    const args = [...this.#options, ...words, '--', this.destination]
    return runChild('ssh', args, { env: this.#cli.environment, timeout: 15_000 })
  }

  /** @returns what the machine said */
  async #run(command: string, input: Readable, onLine: (line: string) => void): Promise<string> {
    const password = this.#sudoPassword
    const { code, errors } = await (password === undefined
      ? this.#ssh(withoutPassword(command), input, onLine)
      : this.#sudo(password, command, input, onLine))
    if (code !== 0) throw sshFailure(this.destination, code, errors)
    return errors
  }

  /** Holds the input back until the command runs, because sudo-rs reads beyond the password. */
  #sudo(password: string, command: string, input: Readable, onLine: (line: string) => void): Promise<Exit> {
    const stream = new PassThrough()
    stream.write(`${password}\n`)
    // If the password has changed since, sudo waits for another.
    const limit = AbortSignal.timeout(SUDO_MS_MAX)
    const giveUp = (): void => void stream.end()
    limit.addEventListener('abort', giveUp)
    input.once('error', (error) => stream.destroy(error))
    return this.#ssh(withPassword(command), stream, (line) => {
      if (!line.endsWith(IS_ROOT) || limit.aborted) return onLine(line)
      limit.removeEventListener('abort', giveUp)
      stream.write('\n')
      input.pipe(stream)
    })
  }

  #ssh(words: readonly string[], input: Readable, onLine: (line: string) => void): Promise<Exit> {
    const args = [...this.#options, '-T', '--', this.destination, commandLine(words)]
    const child = startChild('ssh', args, { env: this.#cli.environment, timeout: COMMAND_MS_MAX })
    let errors = ''
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      errors = (errors + text).slice(-ERROR_CHARACTERS_MAX)
    })
    let output = ''
    let hasScriptRun = false
    const lines = createLineReader({ input: child.stdout })
    lines.on('line', (line) => {
      hasScriptRun ||= line.includes('p2p-fact ') || line.endsWith(IS_ROOT)
      output = hasScriptRun ? '' : `${output}${line}\n`.slice(-ERROR_CHARACTERS_MAX)
      onLine(line)
    })
    // The exit code explains a closed pipe.
    child.stdin.on('error', () => input.destroy())
    input.pipe(child.stdin)
    return new Promise((resolve, reject) => {
      input.once('error', (error) => {
        child.kill()
        reject(error)
      })
      child.closed.then(
        ({ code }) => resolve({ code, errors: output + errors }),
        (error: Error) => reject(explainStartFailure(error)),
      )
    })
  }
}

function explainStartFailure(error: Error): Error {
  if (systemCode(error) !== 'ENOENT') return error
  return new CliError('P2P_CLI_TOOL_FAILED', 'ssh is not installed. Install the OpenSSH client')
}

function withoutPassword(command: string): string[] {
  return ['sh', '-c', AS_ROOT, 'sh', command]
}

/** sudo reads the password from the first line of the input, and does not remember it. */
function withPassword(command: string): string[] {
  return ['sudo', '-k', '-S', '-p', '', 'sh', '-c', `echo ${IS_ROOT}; ${SKIP_PASSWORD}; ${command}`]
}

function linesOf(errors: string): string[] {
  return errors.split(/\r?\n/).flatMap((line) => (line.trim() === '' ? [] : plain(line)))
}

/** Explains an exit code. `ssh` has one code for all its own failures, so its output tells them apart. */
export function sshFailure(destination: string, code: number | null, errors: string): CliError {
  const lines = linesOf(errors)
  if (code === EXIT_NO_SUDO)
    return new CliError('P2P_CLI_NOT_ROOT', `${destination} has no sudo. Connect as root, or install sudo`)
  if (code !== EXIT_SSH && code !== null)
    return new CliError(
      'P2P_CLI_TOOL_FAILED',
      `${destination}: ${lines.join('\n  ') || `a command exited with code ${code}`}`,
    )
  let message = `The SSH connection to ${destination} failed (${lines.at(-1) ?? 'it was closed'}). Check that "ssh ${destination}" works`
  if (errors.includes('HOST IDENTIFICATION HAS CHANGED')) {
    const remove = lines.find((line) => line.includes('ssh-keygen '))?.trim() ?? 'ssh-keygen -R HOST'
    message = `The host key of ${destination} has changed. If you have reinstalled the machine, remove the old key (${remove}) and run "ssh ${destination}" once`
  } else if (errors.includes('Host key verification failed')) {
    message = `The host key of ${destination} is unknown. Run "ssh ${destination}" once, and compare the fingerprint before you accept it`
  } else if (errors.includes('Permission denied')) {
    message = `${destination} refused the SSH sign-in (${lines.slice(-3).join(' ')}). Check the user name, and add your key with "ssh-copy-id ${destination}"`
  }
  return new CliError('P2P_CLI_UNREACHABLE', message)
}
