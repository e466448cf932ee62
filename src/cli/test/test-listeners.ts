/* The loopback ports that `p2p test` itself serves while the tests run. */
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { messageOf } from '../../base/errors.ts'

export const LOOPBACK = '127.0.0.1'

/** Source code that each test process imports first. A subtest goes on with the rows of its parent. */
export const RESET_HOOK = `import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { afterEach, beforeEach } from 'node:test'

const [port, secret] = process.env.P2P_TEST_RESET?.split(' ') ?? []
// The processes and threads that a test starts inherit this import.
delete process.env.P2P_TEST_RESET

async function reset() {
  const socket = connect(Number(port), '${LOOPBACK}')
  socket.write(secret)
  const response = await text(socket)
  if (response !== 'ok') throw new Error('Cannot empty the test database: ' + response)
}

if (port !== undefined) {
  const running = new Set()
  let emptied = await reset()
  beforeEach((t) => {
    if (running.size === 0) emptied = reset()
    running.add(t)
    // Not every version of Node.js calls afterEach for a test that skips itself.
    t.signal.addEventListener('abort', () => running.delete(t))
    return emptied
  })
  afterEach((t) => void running.delete(t))
}
`

interface Listener extends Disposable {
  port: number
}

/** Runs `reset` for each test that asks. @returns also the value of `P2P_TEST_RESET` */
export async function serveResets(reset: () => Promise<unknown>): Promise<Listener & { address: string }> {
  const secret = randomUUID()
  const turns = new SerialQueue()
  const listener = await listen(0, async (socket, request) => {
    if (request.toString() !== secret) return void socket.destroy()
    socket.end(await turns.run(reset).then(() => 'ok', messageOf))
  })
  return { ...listener, address: `${listener.port} ${secret}` }
}

/** Listens on the port of a PostgreSQL that does not run, and gives each client the reason as its error. */
export function refuseClients(port: number, reason: string, onClient: () => void): Promise<Listener> {
  // An ErrorResponse, with the code for "cannot connect now".
  const fields = Buffer.from(`SFATAL\0C57P03\0M${reason}\0\0`)
  const header = Buffer.alloc(5, 'E')
  header.writeUInt32BE(fields.length + 4, 1)

  return listen(port, (socket) => {
    onClient()
    socket.end(Buffer.concat([header, fields]))
  })
}

async function listen(port: number, respond: (socket: Socket, request: Buffer) => unknown): Promise<Listener> {
  const server = createServer((socket) => {
    socket.unref().on('error', () => {})
    socket.once('data', (request: Buffer) => void respond(socket, request))
  })
  await once(server.listen(port, LOOPBACK), 'listening')
  return { port: (server.address() as AddressInfo).port, [Symbol.dispose]: () => void server.close() }
}
