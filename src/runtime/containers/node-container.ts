import { existsSync } from 'node:fs'
import type { Readable, Writable } from 'node:stream'
import { workloadOomScore } from '../../platform/os/index.ts'
import { type AttachedStreams, attachedStreams } from './attached-streams.ts'
import { STOP_LABEL } from './container-guard.ts'
import type { EngineClient } from './engine-client.ts'
import type { EngineImages } from './engine-images.ts'

const EXIT_MS_MAX = 10_000
/** Where the machine's programs find their shared libraries. */
export const LIBRARIES = ['/usr', '/lib', '/lib64', '/etc/ld.so.cache']

export interface NodeContainerNeeds {
  client: EngineClient
  images: EngineImages
  labels: Readonly<Record<string, string>>
  remove(container: string): Promise<void>
}

/** A script that is running in Node.js. */
export interface NodeProgram {
  stdin: Writable
  stdout: Readable
  stderr: Readable
  /** Kills the program. */
  close(): Promise<void>
}

/**
 * Runs this node's Node.js in a container, which needs no image. By default it has no network and no capabilities.
 * @param name a name that the engine has reserved
 * @throws {EngineError}
 */
export async function runNodeContainer(
  engine: NodeContainerNeeds,
  name: string,
  args: readonly string[],
  { Binds = [], ...settings }: { Binds?: string[]; CapAdd?: string[]; NetworkMode?: string },
): Promise<NodeProgram> {
  const { client } = engine
  const HostConfig = {
    Binds: [
      `${process.execPath}:/node:ro`,
      ...LIBRARIES.filter((path) => existsSync(path)).map((path) => `${path}:${path}:ro`),
      ...Binds,
    ],
    NetworkMode: 'none',
    LogConfig: { Type: 'none' },
    OomScoreAdj: workloadOomScore(),
    CapDrop: ['ALL'],
    SecurityOpt: ['label=disable', 'no-new-privileges'],
    ...settings,
  }
  const Labels = { ...engine.labels, [STOP_LABEL]: '0' }
  let streams: AttachedStreams | undefined
  const close = async (): Promise<void> => {
    streams?.close()
    // The program exits when its input closes, and Podman fails to remove a container at that moment. The node removes any leftover later.
    await engine
      .remove(name)
      .catch(() =>
        client
          .call('POST', `/containers/${name}/wait`, { signal: AbortSignal.timeout(EXIT_MS_MAX) })
          .then(() => engine.remove(name)),
      )
      .catch(() => {})
  }
  try {
    const Image = await engine.images.empty()
    const body = { Image, Cmd: ['/node', ...args], OpenStdin: true, StdinOnce: true, Labels, HostConfig }
    await client.call('POST', '/containers/create', { query: { name }, body })
    const query = { stream: true, stdin: true, stdout: true, stderr: true }
    streams = attachedStreams(await client.attach(`/containers/${name}/attach`, { query }))
    await client.call('POST', `/containers/${name}/start`)
    return { ...streams, close }
  } catch (error) {
    await close()
    throw error
  }
}
