import assert from 'node:assert/strict'
import { once } from 'node:events'
import { Agent, type IncomingMessage, request, type ServerResponse } from 'node:http'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { startTestGateway } from '../support/gateway.ts'
import { eventually } from '../support/node-process.ts'

const READY = '/.well-known/p2p/ready'

test('a drained gateway signals load balancers before closing its ports, and lets requests finish', async (t) => {
  const slow = Promise.withResolvers<ServerResponse>()
  const door = await startTestGateway(t, {
    shop(asked, response) {
      if (asked.url !== '/slow') response.end('shop')
      else response.write('begun', () => slow.resolve(response))
    },
  })
  await door.lead('shop.example', 'shop')
  const agent = new Agent({ keepAlive: true })
  t.after(() => agent.destroy())
  const ask = async (path: string): Promise<IncomingMessage> => {
    const asked = request({ port: door.gateway.httpPort, path, agent, headers: { host: 'shop.example' } })
    return ((await once(asked.end(), 'response')) as [IncomingMessage])[0]
  }
  assert.equal((await door.ask('192.0.2.1', READY)).status, 200, 'for any hostname')
  const answer = await ask('/slow')

  door.drain(true)
  const { status } = await eventually(
    () => door.ask('192.0.2.1', READY),
    (each) => each.status !== 200,
  )
  assert.equal(status, 503)
  const last = await ask('/')
  assert.equal(await text(last), 'shop', 'a late client is still served')
  assert.equal(last.headers.connection, 'close', 'and must use a new connection next time')
  await eventually(
    () => door.ask('shop.example').catch(({ code }: NodeJS.ErrnoException) => code),
    (each) => each === 'ECONNREFUSED',
  )
  const finishing = await slow.promise
  finishing.end(' and finished')
  assert.equal(await text(answer), 'begun and finished')

  door.drain(false)
  await eventually(
    () => door.ask('shop.example').catch(() => undefined),
    (each) => each?.body === 'shop',
  )

  // During a pause, a waiting request outranks a download.
  const download = await ask('/slow')
  door.blocked.add('shop')
  const drained = door.open.idle('shop#1')
  const waiting = door.ask('shop.example', '/', { method: 'POST', body: 'order' })
  await assert.rejects(text(download))
  await drained
  door.blocked.clear()
  assert.equal((await waiting).body, 'shop')
})
