/* Runs the shell blocks of a Markdown page as a reader would. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { RESTIC, SANDBOX } from '../../../scripts/parts.ts'
import { type Cleanup, P2P } from './node-process.ts'

/** Returns each shell block of a page, with the output block that directly follows it. */
export function stepsOf(file: string): { script: string; shown: string | undefined }[] {
  const blocks = readFileSync(file, 'utf8').matchAll(/^```bash\n([^]*?)^```\n(?:\n```text\n([^]*?)^```)?/gm)
  return Array.from(blocks, ([, script = '', shown]) => ({ script, shown }))
}

/** Creates a home directory with an empty working folder, for shells that have `p2p` installed. */
export function openTerminals(t: Cleanup) {
  const home = mkdtempSync(join(tmpdir(), 'p2p-walkthrough-'))
  const cwd = join(home, 'work')
  const bin = join(home, 'bin')
  // PostgreSQL runs as its own user, which must be able to reach its data directory.
  chmodSync(home, 0o755)
  mkdirSync(cwd)
  mkdirSync(bin)
  symlinkSync(P2P, join(bin, 'p2p'))

  const stops: (() => Promise<void>)[] = []
  t.after(async () => {
    await Promise.all(stops.map((stop) => stop()))
    rmSync(home, { recursive: true, force: true, maxRetries: 5 })
  })

  // Debian's python3 comes before any other, because it has Django.
  const folders = [bin, dirname(process.execPath), RESTIC.oldest, '/usr/bin', process.env['PATH'], SANDBOX]
  const env = { HOME: home, PATH: folders.join(delimiter) }
  const shell = (script: string, folder = cwd) =>
    spawn('bash', ['-e', '-o', 'pipefail', '-c', `exec 2>&1\n${script}`], {
      cwd: folder,
      env,
      stdio: ['ignore', 'pipe', 'inherit'],
    })

  /** Starts a command that runs until Ctrl-C, and waits until its output matches `ready`. */
  async function keepRunning(command: string, ready: RegExp) {
    const child = shell(`exec ${command}`)
    const closed = once(child, 'close')
    const stop = async (): Promise<void> => {
      child.kill('SIGINT')
      await closed
    }
    stops.push(stop)

    let output = ''
    await new Promise<void>((resolve, reject) => {
      child.stdout.setEncoding('utf8').on('data', (chunk: string) => {
        output += chunk
        if (ready.test(output)) resolve()
      })
      child.once('close', () => reject(new Error(`${command.trim()} exited:\n${output}`)))
    })
    return { output, stop }
  }

  return { home, cwd, shell, keepRunning }
}
