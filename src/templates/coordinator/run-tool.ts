import { mkdir, realpath } from 'node:fs/promises'
import { DeployError } from '../../base/errors.ts'
import { abortAfter, type Clock } from '../../base/time.ts'
import { removeCache } from '../../builds/build-caches.ts'
import { templateTool } from '../../platform/release-files.ts'
import { withGitAccess } from '../../pushes/coordinator/repositories/git-remote.ts'
import type { ServiceHost } from '../../runtime/index.ts'
import { TOOL_MS_MAX, type ToolInput } from '../contract/templates.ts'

const MEMORY_MB = 1_024
const OUTPUT_BYTES_MAX = 768 * 1_024
/** The tool's exit code if its output is an error message. */
const REFUSED = 2

export interface ToolNeeds {
  clock: Clock
  host: Pick<ServiceHost, 'runBuildProcess'>
  hasSandbox: () => Promise<boolean>
  /** Caches the catalogue's commit. */
  directory: string
}

const refused = (message: string): DeployError => new DeployError('P2P_DEPLOY_REFUSED', message)

/** Runs templates/tool in the sandbox, without any credential. Only one may run at a time. @returns its output, which is not trusted */
export async function runTool(
  { clock, host, hasSandbox, directory }: ToolNeeds,
  input: ToolInput,
  stopped: AbortSignal,
): Promise<unknown> {
  if (!(await hasSandbox()))
    throw refused('A catalogue is read in a sandbox. Install bubblewrap and git on every coordinator, and restart them')
  if (!input.request) await removeCache(directory)
  await mkdir(directory, { recursive: true, mode: 0o700 })
  const cwd = await realpath(directory)
  const { command, readable } = templateTool()
  const chunks: Buffer[] = []
  let bytes = 0
  let code: number | null = null
  const late = () =>
    refused(`Reading ${input.url} took more than ${TOOL_MS_MAX / 1_000} s. Check that the coordinators can reach it`)
  try {
    const exit = await withGitAccess({ url: input.url, hostKeys: [] }, (env, home) =>
      abortAfter(clock, TOOL_MS_MAX, { signal: stopped, late }, (signal) =>
        host.runBuildProcess({
          command,
          cwd,
          env,
          signal,
          path: [],
          writable: [cwd],
          readable: [...readable, home],
          memoryMb: MEMORY_MB,
          isUrgent: true,
          takeInput: (stdin) => void stdin.on('error', () => {}).end(JSON.stringify(input)),
          takeOutput(stdout, stderr) {
            stdout.on('data', (chunk: Buffer) => (bytes += chunk.length) <= OUTPUT_BYTES_MAX && chunks.push(chunk))
            stderr.resume()
          },
        }),
      ),
    )
    code = exit.code
  } finally {
    // A killed git leaves its locks behind.
    if (code !== 0 && code !== REFUSED) await removeCache(directory)
  }
  const output = Buffer.concat(chunks).toString()
  const subject = input.request?.template ?? input.url
  if (bytes > OUTPUT_BYTES_MAX)
    throw refused(`${subject} is too large: the result exceeds ${OUTPUT_BYTES_MAX / 1_024} KB. Choose another`)
  if (code === 0) return JSON.parse(output)
  throw refused(
    code === REFUSED
      ? output
      : `Reading ${subject} crashed or needed more than ${MEMORY_MB} MB of memory. Try again, or choose another`,
  )
}
