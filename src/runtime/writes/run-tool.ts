import { dirname, join, relative } from 'node:path'
import { text } from 'node:stream/consumers'
import { untilAborted } from '../../base/time.ts'
import { startChild } from '../../platform/os/index.ts'
import { releaseDirectory, writesToolPath } from '../../platform/release-files.ts'
import type { ContainerEngine } from '../containers/container-engine.ts'
import { type NodeProgram, runNodeContainer } from '../containers/node-container.ts'
import type { ToolFindings, ToolRequest } from './tool/examine.ts'
import type { ExaminationResult } from './tool/main.ts'

const RELEASE_MOUNT = '/p2p'
const ERROR_CHARACTERS_MAX = 300

/** Examines directories that the node itself can read. */
export function runTool(requests: readonly ToolRequest[], signal: AbortSignal): Promise<ExaminationResult[]> {
  const child = startChild(process.execPath, [writesToolPath()], { env: {} })
  const close = async (): Promise<void> => {
    child.kill('SIGKILL')
    await child.exited.catch(() => {})
  }
  return exchange({ stdin: child.stdin, stdout: child.stdout, stderr: child.stderr, close }, requests, signal)
}

/** Examines the layers of containers, which only root can read, from a container that has no network. */
export async function runToolInEngine(
  engine: ContainerEngine,
  requests: readonly ToolRequest[],
  signal: AbortSignal,
): Promise<ExaminationResult[]> {
  const mountFolders = requests.flatMap(({ mounted = [] }) => mounted.map(({ copy }) => dirname(dirname(copy))))
  const stores = new Set([...requests.map(({ upper }) => layerStoreOf(upper)), ...mountFolders])
  const targets = requests.flatMap(({ copy }) =>
    [copy, copy?.shipped, copy?.others].flatMap((each) => each?.directory ?? []),
  )
  const entry = join(RELEASE_MOUNT, relative(releaseDirectory(), writesToolPath()))

  const settings = {
    Binds: [
      `${releaseDirectory()}:${RELEASE_MOUNT}:ro`,
      ...[...stores].map((store) => `${store}:${store}:ro`),
      ...targets.map((target) => `${target}:${target}`),
    ],
    CapAdd: targets.length > 0 ? ['DAC_OVERRIDE', 'CHOWN', 'FOWNER'] : ['DAC_OVERRIDE'],
  }

  await engine.client.ping()
  const name = await engine.reserve('writes')
  try {
    return await exchange(await runNodeContainer(engine, name, [entry], settings), requests, signal)
  } finally {
    // If the engine is down, this name must not count as a container that may still run, which would delay a failover.
    engine.release(name)
  }
}

/** Docker, containerd and Podman all keep a layer at `STORE/ID/NAME`. */
export function layerStoreOf(upper: string): string {
  return dirname(dirname(upper))
}

/** @throws {Error} if the request has failed */
export function findingsOf(result: ExaminationResult | undefined): ToolFindings {
  if (result && !('failure' in result)) return result
  throw new Error(result?.failure ?? 'The files were not examined')
}

async function exchange(
  program: NodeProgram,
  requests: readonly ToolRequest[],
  signal: AbortSignal,
): Promise<ExaminationResult[]> {
  try {
    program.stdin.write(`${JSON.stringify(requests)}\n`)
    const [output, errors] = await untilAborted(Promise.all([text(program.stdout), text(program.stderr)]), signal)
    if (output.endsWith('\n')) return JSON.parse(output) as ExaminationResult[]
    throw new Error(`The process that examines the files exited: ${errors.slice(0, ERROR_CHARACTERS_MAX)}`)
  } finally {
    await program.close()
  }
}
