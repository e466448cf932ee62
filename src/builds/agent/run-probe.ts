import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { deflateSync } from 'node:zlib'
import { tryParseJson } from '../../base/json/parse-json.ts'
import type { Clock } from '../../base/time.ts'
import type { BuildProcess } from '../../runtime/index.ts'
import { PYTHON_PACKAGES } from '../../service/index.ts'
import { APP_ANSWERS, type AppAnswers, type ProbeRequest } from '../contract/probe.ts'
import { scriptFile } from '../python/script-file.ts'

/** A gunicorn worker gets as long to load its app. */
const LOAD_TIMEOUT_MS = 30_000
/** The script enforces that limit, but the app's packages can keep Python from ever reaching the script. */
const PROBE_TIMEOUT_MS = 90_000
const OUTPUT_CHARACTERS_MAX = 128 * 1_024
const ANSWERS_LINE = /^(?:#\d+ )?p2p-answers (.*)$/m

/** Runs the probe in a build's sandbox. Its exit code means nothing. */
export type ProbeRunner = (
  request: ProbeRequest,
  onOutput: (text: string) => void,
  signal: AbortSignal,
) => Promise<unknown>

interface ScriptOptions {
  /** The variables that only the build has. */
  unset?: readonly string[]
  /** The folder that the app must not change. It is loaded from a duplicate. */
  copiedRoot?: string
  timeoutMs?: number
}

/** Asks an app that has been built for its settings. It never rejects, because the build has already succeeded. */
export async function askApp(
  clock: Clock,
  request: ProbeRequest,
  run: ProbeRunner,
  signal: AbortSignal,
): Promise<AppAnswers> {
  let output = ''
  const onOutput = (text: string): void => {
    output = (output + text).slice(-OUTPUT_CHARACTERS_MAX)
  }

  const limit = new AbortController()
  const timer = clock.after(PROBE_TIMEOUT_MS, () => limit.abort())
  const stopped = AbortSignal.any([signal, limit.signal])
  await run(request, onOutput, stopped).catch(() => {})
  timer.cancel()

  const answers = APP_ANSWERS.safeParse(tryParseJson(ANSWERS_LINE.exec(output)?.[1] ?? ''))
  return answers.data ?? { unknown: stopped.aborted ? 'it did not respond in time' : 'Python gave no valid answer' }
}

/** Returns the probe with its request as one line of Python, which has nothing that a Dockerfile would expand. */
export function probeScript(request: ProbeRequest, options: ScriptOptions): string {
  const input = JSON.stringify({ ...request, unset: [], timeoutMs: LOAD_TIMEOUT_MS, ...options })
  const source = `${scriptFile('scripts/probe.py')}\nmain(json.loads(${JSON.stringify(input)}))`
  const packed = deflateSync(source).toString('base64')

  // Without the first entry of the path, the app's modules cannot hide those of the standard library.
  return `import sys; sys.path = [p for p in sys.path if p]; import base64, zlib; exec(zlib.decompress(base64.b64decode('${packed}')))`
}

interface ProgramBuild {
  /** The build's files, which the probe can only read. */
  work: string
  /** The source within `work`, and the service's folder within that. */
  root: string
  folder: string
  /** A folder outside `work`, which exists only while the probe runs. */
  scratch: string
  path: readonly string[]
  run: (process: Omit<BuildProcess, 'memoryMb'>) => Promise<unknown>
}

export function programProbe({ work, root, folder, scratch, path, run }: ProgramBuild): ProbeRunner {
  return async (request, onOutput, signal) => {
    await mkdir(scratch, { recursive: true, mode: 0o700 })
    try {
      await run({
        // The build controls `folder`, so it is entered only inside the sandbox.
        command: ['/bin/sh', '-c', 'cd "$1" && exec python3 -B -', 'sh', folder],
        cwd: scratch,
        env: { HOME: scratch, TMPDIR: scratch, PYTHONPATH: join(folder, PYTHON_PACKAGES) },
        path,
        writable: [scratch],
        readable: [work],
        // At the lowest priority, a busy node would make every app seem to hang.
        isUrgent: true,
        signal,
        takeInput: (stdin) => stdin.on('error', () => {}).end(probeScript(request, { copiedRoot: root })),
        takeOutput: (stdout, stderr) => {
          stdout.on('data', (chunk) => onOutput(String(chunk)))
          stderr.resume()
        },
      })
    } finally {
      await rm(scratch, { recursive: true, force: true })
    }
  }
}
