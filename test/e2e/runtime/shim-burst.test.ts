/* A burst of connections goes through the shim's listener to the node's, as the calls of a program do. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { tooManyConnections } from '../../../src/api/services/program-response.ts'
import { USE_CONNECTIONS_MAX } from '../../../src/runtime/processes/limit-connections.ts'
import { HeldListeners } from '../../../src/runtime/shim/process/held-listeners.ts'
import type { ShimEvent } from '../../../src/runtime/shim/protocol.ts'
import type { ShimClient } from '../../../src/runtime/shim/shim-client.ts'
import { ShimListeners, type WaitingConnection } from '../../../src/runtime/shim/shim-listeners.ts'

const BEYOND = 20

test('every connection below the limit is answered, and the others get the refusal', async (t) => {
  let onEvent: (event: ShimEvent) => void
  const held = new HeldListeners((event) => (onEvent(event), true))
  const shim = {
    onEvent: (listener: typeof onEvent) => (onEvent = listener),
    request: (method: 'listen' | 'join', params: never) => held[method](params),
  }
  t.after(() => held.unlisten('stock'))

  // No connection is answered before the limit has been exceeded.
  const allRefused = Promise.withResolvers<void>()
  const answer = async (connection: WaitingConnection): Promise<void> => {
    const socket = await connection.take()
    await allRefused.promise
    socket.resume().end('answered')
  }
  let reports = 0
  const port = await new ShimListeners(shim as unknown as ShimClient).listen(
    'stock',
    { host: '127.0.0.1', ports: [], refusal: 'refused' },
    { onConnection: (connection) => void answer(connection), onFull: () => reports++ },
  )

  const counts: Record<string, number> = {}
  const call = async (): Promise<void> => {
    const socket = connect(port, '127.0.0.1')
    socket.write('request')
    const response = await text(socket)
    counts[response] = (counts[response] ?? 0) + 1
    if (counts['refused'] === BEYOND) allRefused.resolve()
  }
  await Promise.all(Array.from({ length: USE_CONNECTIONS_MAX + BEYOND }, call))

  assert.deepEqual(counts, { answered: USE_CONNECTIONS_MAX, refused: BEYOND })
  assert.equal(reports, 1)
})

test('the refusal of a call is an HTTP response that says when to retry', async (t) => {
  const server = createServer((socket) => socket.once('data', () => socket.end(tooManyConnections())))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close())

  const response = await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, { method: 'POST' })
  assert.deepEqual([response.status, response.headers.get('retry-after')], [503, '1'])
  assert.partialDeepStrictEqual(await response.json(), { code: 'P2P_RPC_OVERLOADED', retryable: true })
})
