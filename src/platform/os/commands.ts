import { win32 } from 'node:path'

/** Arguments for `spawn`. */
export interface SpawnArguments {
  command: string
  args: string[]
  /** Variables to add to the environment. */
  env: Record<string, string>
  windowsVerbatimArguments: boolean
}

const WINDOWS_EXTENSIONS = ['.exe', '.com', '.cmd', '.bat']
/** No AutoRun commands, no `!name!` expansion, and only the outer quotes of the line are removed. */
const CMD_FLAGS = ['/d', '/v:off', '/s', '/c']
/** A percent sign cannot be escaped on the command line of cmd.exe, but the value of a variable is not expanded again. */
const PERCENT_VARIABLE = 'P2P_PERCENT'

export function isBatchFile(path: string): boolean {
  return /\.(cmd|bat)$/i.test(path)
}

/** Returns the path of a Windows system program, so that a file of the same name in the working directory is never run instead. */
export function systemProgram(name: string): string {
  return win32.join(process.env['SystemRoot'] ?? 'C:\\Windows', 'System32', name)
}

/** Returns the suffixes to try when looking up a command. Windows cannot run the shell script `npm` that is installed next to `npm.cmd`. */
export function commandExtensions(command: string, platform = process.platform): readonly string[] {
  if (platform !== 'win32' || WINDOWS_EXTENSIONS.includes(win32.extname(command).toLowerCase())) return ['']
  return WINDOWS_EXTENSIONS
}

/**
 * Returns how to spawn a program so that it receives exactly these arguments. On Windows, a batch file runs in cmd.exe.
 * @throws {Error} if an argument of a batch file contains a line break
 */
export function invocationOf([command = '', ...args]: readonly string[], platform = process.platform): SpawnArguments {
  const plain = { command, args, env: {}, windowsVerbatimArguments: false }
  if (platform !== 'win32') return plain
  const inCmd = (line: string): SpawnArguments => ({
    command: systemProgram('cmd.exe'),
    args: [...CMD_FLAGS, `"${line}"`],
    env: { [PERCENT_VARIABLE]: '%' },
    windowsVerbatimArguments: true,
  })
  if (isBatchFile(command)) return inCmd([command, ...args].map(batchWord).join(' '))
  // The line of `shellCommand` must not be quoted again, because cmd.exe does not understand backslash escapes.
  const isShell = /(^|\\)cmd\.exe$/i.test(command) && args.slice(0, -1).join() === CMD_FLAGS.join()
  return isShell ? inCmd(args.at(-1) as string) : plain
}

function batchWord(word: string): string {
  if (/[\r\n]/.test(word)) throw new Error('an argument of a .cmd or .bat file cannot contain a line break')
  if (/^[\w.:/\\@+-]+$/.test(word)) return word
  const escaped = word.replaceAll(/(\\+)(?="|$)/g, '$1$1').replaceAll('"', '""')
  return `"${escaped.replaceAll('%', `%${PERCENT_VARIABLE}%`)}"`
}

/** Returns the command that runs a line in the system's shell. As in npm scripts, the commands of installed packages are on the PATH. */
export function shellCommand(line: string, platform = process.platform): { command: string; args: string[] } {
  if (platform !== 'win32') return { command: 'sh', args: ['-c', `PATH="$PWD/node_modules/.bin:$PATH"; ${line}`] }
  return {
    command: systemProgram('cmd.exe'),
    args: [...CMD_FLAGS, `set "PATH=%CD%\\node_modules\\.bin;%PATH%" & ${line}`],
  }
}

/** Returns the command that runs a POSIX shell line in a new terminal, or undefined on Windows, which has no program for that. */
export function terminalCommand(line: string, platform = process.platform): string[] | undefined {
  if (platform === 'win32') return undefined
  if (platform === 'linux') return ['script', '-qefc', line, '/dev/null']
  // The BSD `script` takes the command as arguments. It fails if its input is a socket, as with Node.js, so `cat` provides a pipe.
  // With a socket as its input, bash would also run ~/.bashrc, unless --norc is set.
  return ['/bin/bash', '--norc', '-c', 'exec script -q /dev/null /bin/sh -c "$0" < <(exec cat 2>/dev/null)', line]
}
