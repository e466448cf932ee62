import { closeSync, existsSync, openSync, readdirSync, readSync } from 'node:fs'
import { basename } from 'node:path'
import { platformOf } from '../../base/system/native-platform.ts'

/** Linux reads this much of a shebang line (BINPRM_BUF_SIZE). Windows executable headers may be longer. */
const LINE_BYTES = 256
const START_BYTES = 4_096
/** For each platform, the other platforms whose executables it can also run. */
const ALSO_RUNS: Readonly<Record<string, RegExp>> = {
  'linux-x64': /^linux-ia32$/,
  'win32-x64': /^win32-ia32$/,
  'win32-arm64': /^win32/,
  'darwin-arm64': /^darwin/,
}
/** Where Linux lists interpreters for foreign executables, such as `qemu-aarch64`. */
const INTERPRETERS = '/proc/sys/fs/binfmt_misc'
const EMULATOR = /^(qemu|box|fex|rosetta|wine|doswin)/i

/**
 * Explains why a program in a bundle cannot start. Returns undefined if no problem is found. The operating system's own errors are misleading:
 * if a script's interpreter is missing, the script itself is reported as missing, and a binary for another platform is run as a shell script.
 * @param machine platform name, such as `linux-x64`
 * @param interpreters names of this machine's registered interpreters
 */
export function startProblem(
  path: string,
  machine = `${process.platform}-${process.arch}`,
  interpreters = registeredInterpreters(),
): string | undefined {
  const start = startOf(path)
  const name = basename(path)
  const platform = platformOf(start)
  const runs = (expected: string): boolean =>
    machine.startsWith(expected) || ALSO_RUNS[machine]?.test(expected) === true
  if (platform !== undefined && !runs(platform) && !interpreters.some((each) => EMULATOR.test(each))) {
    return `${name} was compiled for ${platform}, but this machine is ${machine}. Rebuild it for ${machine}`
  }
  const line = start.toString('latin1', 0, LINE_BYTES).split('\n', 1)[0] as string
  const [, interpreter = ''] = /^#!\s*([^\s\0]+\r?)/.exec(line) ?? []
  if (line.startsWith('#!') && line.endsWith('\r')) {
    return `${name} has Windows line endings (CRLF), which break its #! line. Save it with LF line endings`
  }
  if (interpreter === '' || existsSync(interpreter)) return undefined
  return `${name} requires the interpreter ${interpreter}, which is not installed on this machine`
}

/** Returns the program that a script's `#!` line names, directly or through `env`; undefined if there is none or the file is unreadable. */
export function interpreterOf(path: string): string | undefined {
  try {
    const line = startOf(path).toString('utf8', 0, LINE_BYTES).split('\n', 1)[0] as string
    return /^#!\s*(?:\S*\/env\s+(?:-S\s*)?)?([^\s\0]+)/.exec(line)?.[1]
  } catch {
    return undefined
  }
}

function registeredInterpreters(): string[] {
  return existsSync(INTERPRETERS) ? readdirSync(INTERPRETERS) : []
}

function startOf(path: string): Buffer {
  const file = openSync(path, 'r')
  try {
    const bytes = Buffer.alloc(START_BYTES)
    return bytes.subarray(0, readSync(file, bytes))
  } finally {
    closeSync(file)
  }
}
