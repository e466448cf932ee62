/* Reads and writes single entries of a container through its engine. The container need not be running. */
import { posix } from 'node:path'
import { pipeline } from 'node:stream'
import { type EngineClient, ignoreStatuses } from './engine-client.ts'

export interface ContainerPath {
  client: EngineClient
  container: string
  path: string
  signal: AbortSignal
}

/** Passes a regular file's content to `use`. Does nothing if the path is missing, a link or a directory. */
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
    const { linkTarget } = JSON.parse(stat) as { linkTarget?: string }
    if (linkTarget && linkTarget !== path) return

    for await (const entry of pipeline(response, extract(), () => {})) {
      if (entry.header.type === 'file') await use(entry as AsyncIterable<Buffer>, entry.header.size ?? 0)
      return
    }
  } finally {
    response.destroy()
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
