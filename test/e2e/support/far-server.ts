/* The server of far-cluster.ts. It is deployed as a single file. */
import { createHash } from 'node:crypto'
import { createServer } from 'node:http'
import { Readable } from 'node:stream'
import { setTimeout } from 'node:timers/promises'

/** Yields the same numbered blocks on every call, ten per second. */
export async function* blocks(count: number): AsyncGenerator<Buffer> {
  for (let number = 0; number < count; number++) {
    yield Buffer.alloc(1_000, `${number} `)
    await setTimeout(100)
  }
}

function* flood(): Generator<Buffer> {
  for (const block = Buffer.alloc(256 * 1024); ; ) yield block
}

if (process.argv[1]?.endsWith('main.mts')) {
  const server = createServer({ requestTimeout: 0 }, (request, response) => {
    const [, action, number] = (request.url ?? '').split('/')
    if (action === 'download') Readable.from(blocks(Number(number))).pipe(response)
    else if (action === 'at') void setTimeout(Number(number) - Date.now()).then(() => response.end('late'))
    else if (action === 'flood') Readable.from(flood(), { highWaterMark: 1 }).pipe(response)
    else if (action === 'sink') {
      // Reports the bytes received so far, ten times a second.
      const timer = setInterval(() => response.write(`${request.socket.bytesRead}\n`), 100)
      response.once('close', () => clearInterval(timer))
      request.resume()
    } else {
      const hash = createHash('sha256')
      request.on('data', (chunk: Buffer) => hash.update(chunk)).on('end', () => response.end(hash.digest('hex')))
    }
  })
  server.on('upgrade', (_request, socket) => {
    socket.write('HTTP/1.1 101 Switching Protocols\r\nconnection: Upgrade\r\nupgrade: websocket\r\n\r\n')
    socket.on('error', () => {}).pipe(socket)
  })
  server.listen(Number(process.argv[2]), '0.0.0.0')
}
