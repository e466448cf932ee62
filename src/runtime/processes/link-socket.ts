import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { connect, createServer, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readIntoSlabs } from '../../service/child/slab-reading.ts'

/** A connection to a process that is about to be started. */
export interface LinkSockets {
  /** The node's end. */
  readonly near: Socket
  /** The child's end. The node closes its own descriptor once the child has started. */
  readonly far: Socket
}

/**
 * Creates a connected socket pair. `spawn` could create a socket itself, but such a socket cannot read into preallocated buffers.
 * @param take receives the data that arrives at the node's end
 * @returns undefined if the pair cannot be created
 */
export async function openLink(take: (bytes: Buffer) => void): Promise<LinkSockets | undefined> {
  if (process.platform === 'win32') return undefined
  let directory: string | undefined
  const server = createServer({ pauseOnConnect: true })
  try {
    directory = await mkdtemp(join(tmpdir(), 'p2p-core-link-'))
    const path = join(directory, 'link')
    await once(server.listen(path), 'listening')
    const near = connect({ path, onread: readIntoSlabs(take) })
    const [[far]] = (await Promise.all([once(server, 'connection'), once(near, 'connect')])) as [[Socket], unknown]
    return { near, far }
  } catch {
    // The disk is full, or the path is too long for a socket.
    return undefined
  } finally {
    server.close()
    if (directory !== undefined) await rm(directory, { recursive: true, force: true }).catch(() => {})
  }
}
