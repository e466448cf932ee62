import { once } from 'node:events'
import type { Writable } from 'node:stream'
import { SecretMask } from '../../base/secrets/secret-mask.ts'
import { systemCode } from '../../base/system/system-errors.ts'
import { type Clock, MINUTE_MS } from '../../base/time.ts'
import { asWorkload, type Child, startChild } from '../../platform/os/index.ts'
import { readInBlocks } from '../../data/directories/chunks.ts'

/** Time that restic gets to remove its lock after an interrupt. */
const INTERRUPT_MS = 3_000
const ERROR_CHARACTERS_MAX = 4_000
/** The exit code of a shell that cannot find its command. */
const NOT_FOUND_CODE = 127
const NOT_INSTALLED =
  "restic is not installed. Install version 0.14 or later: with apt install restic, or on Ubuntu 22.04 from restic's own releases"
/** The node's variables that restic or its ssh need. */
const INHERITED =
  /^(?:PATH|HOME|USER|TMPDIR|TEMP|TMP|SYSTEMROOT|SSH_AUTH_SOCK|SSL_CERT_(?:FILE|DIR)|(?:HTTPS?|NO)_PROXY)$/i

/**
 * restic takes the end of its input for success, and a node that crashes closes that input. This shell holds it open as well, and kills
 * restic first if the node goes away without writing a line.
 */
const GUARD = `trap '' HUP INT TERM; read -r _ || kill -s KILL "$1"`

/** restic exited with an error. The message is the end of its error output. */
export class ResticError extends Error {}

export interface ResticOptions {
  env: Readonly<Record<string, string>>
  /** restic retries a failed request for up to 15 minutes, even if the credentials are wrong. A minute without retries resets the count. */
  retriesMax: number
  signal: AbortSignal
}

export interface ResticProcess {
  /** End it only if the input is complete. */
  stdin: Writable
  stdout: AsyncIterable<Buffer>
  /** Resolves when restic has succeeded. @throws {ResticError}; the abort reason */
  done: Promise<void>
  /** Interrupts restic without closing its input, and waits for it to exit. */
  stop(): Promise<void>
}

export function startRestic(clock: Clock, args: readonly string[], options: ResticOptions): ResticProcess {
  const { signal, retriesMax } = options
  signal.throwIfAborted()
  const inherited = Object.entries(process.env).filter(([name]) => INHERITED.test(name))
  // Go then reuses the memory that it has freed, unless the system needs it, which saves a page fault for every few kilobytes of data.
  const env = { ...Object.fromEntries(inherited), ...options.env, TZ: 'UTC', GODEBUG: 'madvdontneed=0' }
  const [command, ...words] = asWorkload(['restic', '--no-cache', ...args])
  const child = startChild(command, words, { env, windowsHide: true })
  guard(child)
  const interrupt = (): void => {
    if (!child.kill('SIGINT')) return
    const timer = clock.after(INTERRUPT_MS, () => child.kill('SIGKILL'))
    void child.exited.then(() => timer.cancel())
  }
  let errors = ''
  let retries = 0
  let outputMs = clock.nowMs()
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    if (retries > retriesMax) return
    if (clock.nowMs() - outputMs > MINUTE_MS) retries = 0
    outputMs = clock.nowMs()
    errors = (errors + text).slice(-ERROR_CHARACTERS_MAX)
    retries += text.split('retrying after').length - 1
    if (retries > retriesMax) interrupt()
  })
  signal.addEventListener('abort', interrupt)
  const done = Promise.all([child.exited, once(child.stderr, 'close')])
    .catch((error: unknown) => {
      throw systemCode(error) === 'ENOENT' ? new Error(NOT_INSTALLED) : error
    })
    .then(([{ code, signal: killedBy }]) => {
      signal.throwIfAborted()
      if (code === 0) return
      if (code === NOT_FOUND_CODE) throw new Error(NOT_INSTALLED)
      const secrets = Object.entries(options.env).filter(([name]) => /PASSWORD|SECRET|TOKEN|KEY$/.test(name))
      const text = new SecretMask(secrets.map(([, value]) => value)).text(errors).trim()
      throw new ResticError(text || `restic exited with ${killedBy ?? `code ${code}`}`)
    })
    .finally(() => signal.removeEventListener('abort', interrupt))
  const exited = done.catch(() => {})
  return {
    stdin: child.stdin,
    stdout: readInBlocks(child.stdout),
    done,
    async stop() {
      interrupt()
      await exited
      child.stdout.destroy()
    },
  }
}

/** On Windows, child processes die with their parent. */
function guard(child: Child): void {
  if (process.platform === 'win32' || child.pid === undefined) return
  const shell = startChild('/bin/sh', ['-c', GUARD, 'sh', String(child.pid)], {
    stdio: ['pipe', 'ignore', 'ignore', child.stdin],
    detached: true,
    env: {},
  })
  shell.exited.catch(() => child.kill('SIGKILL'))
  void child.exited.then(() => shell.stdin.end('\n'))
}
