import { lstat, readdir, readlink } from 'node:fs/promises'
import { join, posix } from 'node:path'
import { createLineReader } from '../../../platform/os/index.ts'
import { type EngineClient, EngineError, type EngineRequest } from '../../../runtime/index.ts'

/** Well below a service's 1024, but enough for a build to finish on a busy node. */
export const BUILD_CPU_SHARES = 256
/** No service can have this name, so no service shares its network. */
export const BUILD_NETWORK = { name: '.build', instances: 1, manifest: {} }

export interface EngineBuild {
  /** A directory that nothing changes during the build. */
  context: string
  /** Its text. */
  dockerfile: string
  args: Readonly<Record<string, string>>
  labels: Readonly<Record<string, string>>
  usesCache: boolean
  onOutput: (text: string) => void
  signal: AbortSignal
}

/** The engine has run the build, and it has failed. */
export class BuildFailure extends Error {}

interface ContextEntry {
  name: string
  type: 'file' | 'directory' | 'symlink'
  mode: number
  size: number
  linkname: string
  mtime: Date
}

/** Lists a context in the order that BuildKit requires: by the bytes of each name, and a directory before its entries. */
export async function* contextEntries(root: string, folder = ''): AsyncGenerator<ContextEntry> {
  const names = await readdir(join(root, folder), 'buffer')
  for (const each of names.sort((a, b) => a.compare(b))) {
    const name = posix.join(folder, String(each))
    const stats = await lstat(join(root, name))
    const type = stats.isFile() ? 'file' : stats.isDirectory() ? 'directory' : 'symlink'
    const linkname = type === 'symlink' ? await readlink(join(root, name)) : ''
    const mode = stats.mode & 0o100 ? 0o755 : 0o644
    const size = type === 'file' ? stats.size : 0
    yield { name, type, mode, size, linkname, mtime: stats.mtime }
    if (type === 'directory') yield* contextEntries(root, name)
  }
}

interface BuildMessage {
  stream?: string
  /** BuildKit's progress is in Base64. */
  aux?: { ID?: string } | string
  errorDetail?: { message: string }
}

/**
 * Closing the request makes the engine kill the current step.
 * @returns the IDs of the images that it has reported, of which the last is the result
 * @throws {BuildFailure}; {EngineError}; the abort reason
 */
export async function requestBuild(
  client: EngineClient,
  { args: buildargs, labels, usesCache, onOutput, signal }: EngineBuild,
  request: EngineRequest,
  onProgress?: (message: Buffer) => void,
): Promise<string[]> {
  try {
    const query = { buildargs, labels, nocache: !usesCache, ...request.query }
    const response = await client.open('POST', '/build', { ...request, query, signal })
    const images: string[] = []
    for await (const line of createLineReader({ input: response, crlfDelay: Infinity })) {
      const { stream, aux, errorDetail } = JSON.parse(line || '{}') as BuildMessage
      if (stream) onOutput(stream)
      if (typeof aux === 'string') onProgress?.(Buffer.from(aux, 'base64'))
      else if (aux?.ID) images.push(aux.ID)
      if (errorDetail) throw new BuildFailure(errorDetail.message)
    }
    if (response.complete && images.length > 0) return images
    throw new EngineError("The container engine stopped during the build. Check the engine's log")
  } catch (error) {
    throw signal.aborted ? signal.reason : error
  }
}
