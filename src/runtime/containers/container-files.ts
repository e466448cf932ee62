/* Reads and writes single entries of a container through its engine. The container need not be running. */
import { posix } from 'node:path'
import { pipeline } from 'node:stream'
import { type EngineClient, EngineError, ignoreStatuses } from './engine-client.ts'

/** The bits of Go's `FileMode` that no regular file has. */
const TYPE_BITS = 0x8f_28_00_00

export interface ContainerPath {
  client: EngineClient
  container: string
  path: string
  signal: AbortSignal
}

/**
 * Passes a regular file's content to `use`. Does nothing if the path is missing, a link or a directory.
 * @throws {EngineError} also if the engine's response breaks off
 */
export async function readContainerFile(
  { client, container, path, signal }: ContainerPath,
  use: (content: AsyncIterable<Buffer>, sizeBytes: number) => Promise<void>,
): Promise<void> {
  const { extract } = await import('tar-stream')
  const request = client.open('GET', `/containers/${container}/archive`, { query: { path }, signal })
  const response = await request.catch(ignoreStatuses(404))
  if (!response) return

  try {
    // Podman sends a link's target instead of the link, and says so only in this header.
    const stat = Buffer.from(String(response.headers['x-docker-container-path-stat']), 'base64').toString()
    const { linkTarget, mode } = JSON.parse(stat) as { linkTarget?: string; mode: number }
    if (linkTarget && linkTarget !== path) return

    const brokeOff = (): never => {
      signal.throwIfAborted()
      throw new EngineError(`The container engine's copy of ${path} broke off. Check the engine's log, and try again`)
    }
    const entries = pipeline(response, extract(), () => {})[Symbol.asyncIterator]()
    const first = await entries.next().catch(brokeOff)

    // An engine sends an empty archive for a socket, and also if it fails to read a file.
    if (first.done && (mode & TYPE_BITS) === 0) brokeOff()
    if (first.done || first.value.header.type !== 'file') return

    await use(contentOf(first.value, brokeOff), first.value.header.size)
  } finally {
    response.destroy()
  }
}

async function* contentOf(entry: AsyncIterable<unknown>, onError: () => never): AsyncGenerator<Buffer> {
  try {
    yield* entry as AsyncIterable<Buffer>
  } catch {
    onError()
  }
}

/** Creates a symbolic link, in place of any file at that path. */
export async function linkInContainer(
  { client, container, path, signal }: ContainerPath,
  target: string,
): Promise<void> {
  const archive = (await import('tar-stream')).pack()
  archive.entry({ name: posix.relative('/', path), type: 'symlink', linkname: target })
  archive.finalize()

  const query = { path: '/', noOverwriteDirNonDir: true }
  const request = { query, archive: archive as AsyncIterable<Buffer>, signal }
  await client.read(await client.open('PUT', `/containers/${container}/archive`, request))
}
