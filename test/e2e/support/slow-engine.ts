import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import { pipeline } from 'node:stream/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { ignoreWriteErrors } from '../../../src/platform/os/index.ts'
import type { Cleanup } from './node-process.ts'

const LAST_HTTP_CHUNK = '0\r\n\r\n'
const DELAY_MS = 5_000

/**
 * Relays a container engine's socket, and delays the end of each failed build's response. On a slow server, a node hangs up before that end has
 * arrived, which hardly ever happens on a fast one.
 * @returns the path of the relay's socket
 */
export async function delayFailedBuilds(t: Cleanup, engineSocket: string): Promise<string> {
  const stopping = new AbortController()
  const relay = createServer({ allowHalfOpen: true }, (client) => {
    const engine = connect({ path: engineSocket, allowHalfOpen: true })
    const { signal } = stopping

    // An engine may close its socket before a slow client has read the response. The client must still get all of it.
    pipeline(engine, delayEndAfterError, client, { signal }).then(
      () => client.destroySoon(),
      () => client.destroy(),
    )
    ignoreWriteErrors(engine)
    client.pipe(engine)
    client.on('error', () => {}).once('close', () => engine.destroy())
  })
  t.after(() => {
    relay.close()
    stopping.abort()
  })

  const path = `${engineSocket}.slow`
  await once(relay.listen(path), 'listening')
  return path
}

async function* delayEndAfterError(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let hasFailed = false
  for await (const chunk of chunks) {
    hasFailed ||= chunk.includes('"errorDetail"')
    const endOffset = hasFailed ? chunk.lastIndexOf(LAST_HTTP_CHUNK) : -1
    if (endOffset === -1) {
      yield chunk
      continue
    }

    yield chunk.subarray(0, endOffset)
    await sleep(DELAY_MS)
    yield chunk.subarray(endOffset)
    hasFailed = false
  }
}
