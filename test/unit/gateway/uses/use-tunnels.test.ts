import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { type TestContext, test } from 'node:test'
import type { UsePermit } from '../../../../src/base/services/uses.ts'
import { WAIT_MS_MAX } from '../../../../src/gateway/uses/use-listener.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { until } from '../../../support/until.ts'
import { serviceRecord } from '../../deploy/members.ts'
import { createTestAuthority } from '../../transport/certificates.ts'
import { startUseNode, type UseNode, type UseNodeOptions } from './use-node.ts'

const authority = await createTestAuthority()

async function listen(t: TestContext, onSocket: (socket: Socket) => void): Promise<number> {
  const sockets: Socket[] = []
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    sockets.push(socket.on('error', () => {}))
    onSocket(socket)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => {
    server.close()
    for (const socket of sockets) socket.destroy()
  })
  return (server.address() as AddressInfo).port
}

/** Reads until the peer's half-close, leaving the socket open. Rejects if the connection is reset. */
async function readAll(socket: Socket): Promise<Buffer> {
  const chunks: Buffer[] = []
  await once(
    socket.on('data', (chunk: Buffer) => chunks.push(chunk)),
    'end',
  )
  return Buffer.concat(chunks)
}

/** The app runs on node `a`. The database may run on `a`, `b` or `c`. */
async function cluster(t: TestContext, clockOwner = 'a', options: Partial<UseNodeOptions> = {}) {
  const clock = new ManualClock(Date.now())
  const permits: UsePermit[] = [{ target: 'db:sql', from: ['a'], to: ['a', 'b', 'c'] }]
  const addresses = new Map<string, string>()
  const start = async (id: string): Promise<UseNode> => {
    const node = await startUseNode(authority, id, {
      addresses,
      permits,
      ...(id === clockOwner && { clock, ...options }),
    })
    t.after(node.stop)
    return node
  }
  const a = await start('a')
  const b = await start('b')
  const c = await start('c')
  for (const id of ['b', 'c']) a.membership.set(id, 'worker')
  const run = async (node: UseNode, onSocket: (socket: Socket) => void, health: 'healthy' | 'failing' = 'healthy') => {
    const port = await listen(t, onSocket)
    node.instances.push({ id: `db#${port}`, state: 'running', health, ports: { sql: port, admin: port } })
    a.membership.set(node.nodeId, 'worker', { services: [serviceRecord('db', health)] })
    return port
  }
  const lease = await a.tunnels.open('app', { db: 'db:sql' })
  const dial = (address = lease.addresses.db): Socket => {
    const socket = connect({ host: address?.host ?? '', port: address?.port ?? 0, allowHalfOpen: true })
    t.after(() => socket.destroy())
    return socket
  }
  const ask = async (address = lease.addresses.db): Promise<string> => String(await readAll(dial(address)))
  /** Advances the app's clock whenever a connection is waiting to retry. */
  const pass = (isDone: () => boolean): Promise<void> =>
    until(() => {
      if (clock.waiting.includes(250)) clock.advance(250)
      return isDone()
    })
  return { a, b, c, clock, permits, addresses, start, run, lease, dial, ask, pass }
}

for (const place of ['a', 'b'] as const) {
  const where = place === 'a' ? 'on the same node' : 'on another node'

  test(`carries each direction to its own end for a target ${where}`, async (t) => {
    const world = await cluster(t)
    const accepted: Socket[] = []
    await world.run(world[place], (socket) => accepted.push(socket))
    const bytes = randomBytes(3_000_000)
    for (const isClientFirst of [true, false]) {
      const client = world.dial()
      await until(() => accepted.length > 0)
      const server = accepted.pop() as Socket
      const [first, second] = isClientFirst ? [client, server] : [server, client]
      first.end(bytes)
      assert.ok(bytes.equals(await readAll(second)))
      second.end(bytes)
      assert.ok(bytes.equals(await readAll(first)))
    }
  })

  test(`passes on a reset from either side for a target ${where}`, async (t) => {
    const world = await cluster(t)
    const accepted: Socket[] = []
    await world.run(world[place], (socket) => accepted.push(socket))
    for (const isClientFirst of [true, false]) {
      const client = world.dial()
      await until(() => accepted.length > 0)
      const server = accepted.pop() as Socket
      const [first, second] = isClientFirst ? [client, server] : [server, client]
      first.write('hello')
      await once(second, 'data')
      first.resetAndDestroy()
      await assert.rejects(readAll(second), { code: 'ECONNRESET' })
    }
  })
}

test('holds back a sender whose reader stalls, without delaying other connections', async (t) => {
  const { b, run, dial } = await cluster(t)
  const block = Buffer.alloc(65_536)
  let sentBytes = 0
  await run(b, (socket) =>
    socket.once('data', (chunk) => {
      if (String(chunk) !== 'flood') return void socket.end('pong')
      const send = (): void => void socket.write(block, (error) => error ?? ((sentBytes += block.length), send()))
      send()
    }),
  )
  dial().write('flood')
  for (let before = -1, quiet = 0; quiet < 20 && before < 200_000_000; before = sentBytes) {
    assert.equal(String(await readAll(dial().end('ping'))), 'pong')
    quiet = sentBytes > 0 && sentBytes === before ? quiet + 1 : 0
  }
  assert.ok(sentBytes < 200_000_000, 'only the buffers of the sockets fill up')
})

test('prefers healthy instances, and among those its own node', async (t) => {
  const { a, b, c, run, ask } = await cluster(t)
  await run(a, (socket) => socket.end('a, failing'), 'failing')
  await run(b, (socket) => socket.end('b, failing'), 'failing')
  assert.equal(await ask(), 'a, failing')
  await run(c, (socket) => socket.end('c, failing'), 'failing')
  await run(c, (socket) => socket.end('c'))
  assert.deepEqual([await ask(), await ask()], ['c', 'c'])
  await run(a, (socket) => socket.end('a'))
  assert.equal(await ask(), 'a')
})

test('holds a connection while the target moves, and delivers what was sent meanwhile', async (t) => {
  const { b, c, clock, run, dial, ask, pass } = await cluster(t)
  await run(b, (socket) => socket.end('b'))
  assert.equal(await ask(), 'b')
  b.instances.length = 0
  let reply: Buffer | undefined
  void readAll(dial().end('query')).then((bytes) => (reply = bytes))
  await until(() => clock.waiting.includes(250))
  await run(c, (socket) => socket.pipe(socket))
  await pass(() => reply !== undefined)
  assert.equal(String(reply), 'query')
})

test('resets a connection after the time limit, names the cause, and notices the recovery unprompted', async (t) => {
  const { a, b, clock, run, ask, pass } = await cluster(t)
  let failure: NodeJS.ErrnoException | undefined
  const startMs = clock.nowMs()
  ask().catch((error: Error) => (failure = error))
  await pass(() => failure !== undefined)
  assert.equal(failure?.code, 'ECONNRESET')
  assert.ok(clock.nowMs() - startMs >= WAIT_MS_MAX)
  assert.match(a.tunnels.problems('app').join(), /^Cannot reach db:sql \(uses.db\): .*no instance accepts connections/)
  await run(b, (socket) => socket.end())
  const changed = new Promise<void>((resolve) =>
    a.tunnels.onChange(() => a.tunnels.problems('app').length === 0 && resolve()),
  )
  clock.advance(5_000)
  await changed
})

test('opens no tunnel for a node or a port without a permit', async (t) => {
  const { a, b, permits, addresses, run, dial, pass } = await cluster(t)
  let reached = 0
  await run(b, () => reached++)
  // Only the caller believes that it is permitted.
  const own = [
    { target: 'db:admin', from: ['a'], to: ['b'] },
    { target: 'db:sql', from: ['d'], to: ['b'] },
  ]
  const clock = new ManualClock(Date.now())
  const d = await startUseNode(authority, 'd', { addresses, permits: own, clock })
  t.after(d.stop)
  d.membership.set('b', 'worker')
  permits.push({ target: 'db:admin', from: [], to: ['b'] })
  dial((await a.tunnels.open('other', { db: 'db:admin' })).addresses.db).on('error', () => {})
  dial((await d.tunnels.open('other', { db: 'db:sql' })).addresses.db).on('error', () => {})
  await pass(() => {
    if (clock.waiting.includes(250)) clock.advance(250)
    return [a, d].every(({ tunnels }) => /b: its plan does not permit this use/.test(tunnels.problems('other').join()))
  })
  assert.equal(reached, 0)
})

test('sends nothing to a node that only claims to run the target', async (t) => {
  const { b, c, permits, run, ask } = await cluster(t)
  permits[0] = { target: 'db:sql', from: ['a'], to: ['b'] }
  await run(c, (socket) => socket.end('c'))
  await run(b, (socket) => socket.end('b'), 'failing')
  assert.equal(await ask(), 'b')
})

test('resets open connections when a node stops or is revoked, and dials again', async (t) => {
  const { a, b, start, run, dial } = await cluster(t)
  const cuts = [
    b.stop,
    (node: UseNode) => node.revocations.revoke(a.leaf.serial),
    (node: UseNode) => a.revocations.revoke(node.leaf.serial),
  ]
  for (const cut of cuts) {
    const node = cut === b.stop ? b : await start('b')
    await run(node, (socket) => socket.write('hello'))
    const client = dial()
    await once(client, 'data')
    const rest = assert.rejects(readAll(client), { code: 'ECONNRESET' })
    await Promise.all([rest, Promise.try(cut, node)])
  }
})

test('keeps open connections when a certificate expires, and dials again for new ones', async (t) => {
  const { b, clock, run, dial, pass } = await cluster(t)
  await run(b, (socket) => socket.pipe(socket))
  const old = dial()
  old.write('before')
  await once(old, 'data')
  const nowMs = clock.wallMs()
  clock.setBy(100 * 365 * 86_400_000)
  let reply: Buffer | undefined
  void readAll(dial().end('new')).then((bytes) => (reply = bytes))
  await until(() => clock.waiting.includes(250))
  clock.setBy(nowMs - clock.wallMs())
  await pass(() => reply !== undefined)
  assert.deepEqual([String(reply), String(await readAll(old.end('after')))], ['new', 'after'])
})

/** Returns the address of a line to the node, which counts the bytes that it carries and can fall silent. */
async function lineTo(t: TestContext, { port }: UseNode) {
  const ends: Socket[] = []
  let isSilent = false
  const tap = await listen(t, (socket) => {
    if (isSilent) return
    const onward = connect(port, '127.0.0.1').on('error', () => {})
    ends.push(socket, onward)
    socket
      .once('close', () => onward.destroy())
      .pipe(onward)
      .pipe(socket)
  })
  const setSilent = (value: boolean): void => {
    isSilent = value
    for (const end of ends) end[value ? 'cork' : 'uncork']()
  }
  return { address: `127.0.0.1:${tap}`, setSilent, bytes: () => ends.reduce((sum, end) => sum + end.bytesRead, 0) }
}

async function echo(socket: Socket, text: string): Promise<string> {
  socket.write(text)
  return String(await once(socket, 'data'))
}

test('keeps the connections to a silent node, sends new ones elsewhere, and resets them in the end', async (t) => {
  const { b, c, clock, addresses, run, dial, ask } = await cluster(t)
  const line = await lineTo(t, b)
  addresses.set('b', line.address)
  await run(b, (socket) => socket.pipe(socket))
  await run(c, (socket) => socket.end('c'), 'failing')
  const old = dial()
  assert.equal(await echo(old, 'before'), 'before')
  line.setSilent(true)
  const reply = echo(old, 'during')
  clock.advance(60_000)
  assert.equal(await ask(), 'c')
  line.setSilent(false)
  assert.equal(await reply, 'during')
  line.setSilent(true)
  clock.advance(75_000)
  await assert.rejects(readAll(old), { code: 'ECONNRESET' })
})

for (const [situation, client, coordinator, silentMs, isKept, coordinatorAwayMs] of [
  ['is dead', 'dead', 'alive', 17_000, false],
  ['was declared dead during a short outage', 'dead', 'alive', 13_000, true],
  ['still responds to other nodes', 'alive', 'alive', 60_000, true],
  ['seems dead to a node that is itself cut off', 'dead', 'dead', 60_000, true],
  ['seems dead to a node that also suspects the coordinator', 'dead', 'suspect', 17_000, true],
  ['still seems dead to a node that has just rejoined', 'dead', 'dead', 10_000, true, 20_000],
  ['remains dead after the node has rejoined', 'dead', 'dead', 17_000, false, 20_000],
  ['is dead, although the coordinator was briefly suspected', 'dead', 'suspect', 13_000, false, 4_000],
] as const) {
  test(`${isKept ? 'keeps' : 'resets'} the connections of a silent client that ${situation}`, async (t) => {
    const { b, clock, addresses, run, dial } = await cluster(t, 'b')
    const line = await lineTo(t, b)
    addresses.set('b', line.address)
    const accepted: Socket[] = []
    await run(b, (socket) => accepted.push(socket.pipe(socket)))
    const old = dial().on('error', () => {})
    assert.equal(await echo(old, 'before'), 'before')
    line.setSilent(true)
    b.membership.set('a', 'worker', { status: client })
    b.membership.set('c', 'coordinator', { status: coordinator })
    if (coordinatorAwayMs) {
      clock.advance(coordinatorAwayMs)
      b.membership.set('c', 'coordinator', { status: 'alive' })
    }
    clock.advance(silentMs)
    if (!isKept) return assert.rejects(readAll(accepted[0] as Socket), { code: 'ECONNRESET' })
    line.setSilent(false)
    assert.equal(await echo(old, 'after'), 'after')
  })
}

for (const dialler of ['a', 'b'] as const) {
  test(`leaves the relay for new connections once ${dialler} has opened a direct channel`, async (t) => {
    const { a, b, c, addresses, run, dial } = await cluster(t)
    for (const node of [a, b]) await node.peers.open({ addresses: [c.address] })
    addresses.set('b', '')
    await run(b, (socket) => socket.pipe(socket))
    const old = dial()
    assert.equal(await echo(old, 'relayed'), 'relayed')
    const line = await lineTo(t, dialler === 'a' ? b : a)
    if (dialler === 'a') addresses.set('b', line.address)
    await (dialler === 'a' ? a : b).peers.open({ addresses: [line.address] })
    await until(async () => {
      const before = line.bytes()
      await readAll(dial().end(Buffer.alloc(50_000)))
      return line.bytes() - before > 100_000
    })
    assert.equal(String(await readAll(old.end('still open'))), 'still open')
  })
}

for (const end of ['a', 'b'] as const) {
  test(`${end} resets a connection whose relay has died, because the other end still responds`, async (t) => {
    const channelClock = new ManualClock(Date.now())
    const { a, b, c, addresses, run, dial } = await cluster(t, end, { channelClock })
    const line = await lineTo(t, c)
    for (const node of [a, b]) await node.peers.open({ addresses: [line.address] })
    addresses.set('b', '')
    const accepted: Socket[] = []
    await run(b, (socket) => accepted.push(socket.pipe(socket)))
    const client = dial().on('error', () => {})
    assert.equal(await echo(client, 'relayed'), 'relayed')

    addresses.set('b', b.address)
    await a.peers.open({ addresses: [b.address] })
    line.setSilent(true)
    const [node, other, socket] = end === 'a' ? [a, b, client] : [b, a, accepted[0] as Socket]
    // Gossip does this to the channel of a dead node.
    node.peers.get('c')?.close('it is dead', { keepsStreams: true })
    for (let second = 0; second < 10; second++) {
      channelClock.advance(1_000)
      await node.peers.ping(await node.peers.open({ nodeId: other.nodeId, addresses: [] }), 60_000)
    }

    await until(() => socket.destroyed)
    assert.equal(
      await echo(
        dial().on('error', () => {}),
        'direct',
      ),
      'direct',
    )
  })
}

test('shows no row on the wire between nodes', async (t) => {
  const { b, addresses, run, dial } = await cluster(t)
  const seen: Buffer[] = []
  const tap = await listen(t, (socket) => {
    const onward = connect(b.port, '127.0.0.1').on('error', () => {})
    for (const end of [socket, onward]) end.on('data', (chunk: Buffer) => seen.push(chunk))
    socket.pipe(onward).pipe(socket)
  })
  addresses.set('b', `127.0.0.1:${tap}`)
  await run(b, (socket) => socket.pipe(socket))
  assert.equal(String(await readAll(dial().end('salary 52000'))), 'salary 52000')
  assert.ok(seen.length > 0 && !Buffer.concat(seen).includes('salary'))
})

test("shares one address between a service's runs, and returns to it later", async (t) => {
  const { a, lease } = await cluster(t)
  const first = await a.tunnels.open('shop', { db: 'db:sql' })
  const second = await a.tunnels.open('shop', { db: 'db:sql' })
  assert.deepEqual(second.addresses, first.addresses)
  assert.notDeepEqual(first.addresses, lease.addresses)
  first.release()
  second.release()
  await assert.rejects(once(connect(first.addresses.db?.port ?? 0, '127.0.0.1'), 'connect'), { code: 'ECONNREFUSED' })
  assert.deepEqual((await a.tunnels.open('shop', { db: 'db:sql' })).addresses, first.addresses)
})

test('lets a driver choose the address and the clients of a listener', {
  skip: process.platform !== 'linux',
}, async (t) => {
  const { a, b, run, ask } = await cluster(t)
  await run(b, (socket) => socket.end('b'))
  let allowed = ''
  const { addresses } = await a.tunnels.open(
    'box',
    { db: 'db:sql' },
    { host: '127.0.0.2', accepts: (from) => from === allowed },
  )
  assert.equal(addresses.db?.host, '127.0.0.2')
  await assert.rejects(ask(addresses.db), { code: 'ECONNRESET' })
  allowed = '127.0.0.1'
  assert.equal(await ask(addresses.db), 'b')
  await assert.rejects(a.tunnels.open('box', { db: 'db:sql' }, { host: '192.0.2.1' }), /cannot listen on 192.0.2.1/)
})
