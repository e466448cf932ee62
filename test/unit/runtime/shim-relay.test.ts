/* Generated conversations go through the shim's listener and over plain TCP, and both ends must see the same. */
import assert from 'node:assert/strict'
import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { HeldListeners } from '../../../src/runtime/shim/process/held-listeners.ts'
import { fc } from '../../support/fast-check.ts'

/** The largest write exceeds the kernel's buffers, so the relay has to wait. */
const BYTES = randomBytes(8_000_000)
const SIDE = fc.record({
  writes: fc.array(fc.constantFrom(1, 100, 65_536, 70_000, BYTES.length), { maxLength: 3 }),
  idleTurns: fc.integer({ min: 0, max: 30 }),
  waitsForEnd: fc.boolean(),
})

type Side = { writes: number[]; idleTurns: number; waitsForEnd: boolean }

async function idle(turns: number): Promise<void> {
  for (let turn = 0; turn < turns; turn++) await nextTurn()
}

/** @returns a digest of what has arrived */
async function talk(socket: Socket, { writes, idleTurns, waitsForEnd }: Side): Promise<string> {
  const send = async (): Promise<void> => {
    for (const size of writes) await nextTurn(socket.write(BYTES.subarray(-size)))
    socket.end()
  }
  const digest = createHash('sha256')
  const closed = once(socket, 'close')
  if (waitsForEnd) socket.once('end', () => void send())
  else await send()
  await idle(idleTurns)
  socket.on('data', (chunk) => digest.update(chunk))
  await closed
  return digest.digest('hex')
}

async function startRelay(t: { after(step: () => void): void }) {
  const server = createServer({ allowHalfOpen: true })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const { port } = server.address() as AddressInfo
  const relay = { server, port, relayedPort: 0, joinTurns: 0 }
  const listeners = new HeldListeners((event) => {
    if (event.type === 'connection') void idle(relay.joinTurns).then(() => listeners.join({ ...event, port }))
    return true
  })
  relay.relayedPort = await listeners.listen({ key: 'db', host: '127.0.0.1', ports: [] })
  t.after(() => {
    listeners.unlisten('db')
    server.close()
  })
  return relay
}

test('relays the same bytes and half-closes as plain TCP, however late a connection is joined or read', async (t) => {
  const relay = await startRelay(t)
  const converse = (port: number, client: Side, server: Side): Promise<string[]> =>
    Promise.all([
      once(relay.server, 'connection').then(([socket]) => talk(socket, server)),
      talk(connect({ host: '127.0.0.1', port, allowHalfOpen: true }), client),
    ])
  const property = fc.asyncProperty(SIDE, SIDE, fc.nat(20), async (client, server, joinTurns) => {
    fc.pre(!client.waitsForEnd || !server.waitsForEnd)
    relay.joinTurns = joinTurns
    assert.deepEqual(await converse(relay.relayedPort, client, server), await converse(relay.port, client, server))
  })
  await fc.assert(property, { numRuns: 40 })
})

test('passes a reset on in both directions', async (t) => {
  const { server, relayedPort } = await startRelay(t)
  for (const isByClient of [true, false]) {
    const client = connect({ host: '127.0.0.1', port: relayedPort })
    const [accepted] = (await once(server, 'connection')) as [Socket]
    accepted.write('hello')
    await once(client, 'data')
    const [from, to] = isByClient ? [client, accepted] : [accepted, client]
    from.resetAndDestroy()
    const [error] = await once(to.resume(), 'error')
    assert.equal(error.code, 'ECONNRESET')
  }
})
