import assert from 'node:assert/strict'
import { once } from 'node:events'
import { Agent, createServer, IncomingMessage, request, ServerResponse } from 'node:http'
import { connect, createServer as createHttp2Server } from 'node:http2'
import { type AddressInfo, Socket } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { test, type TestContext } from 'node:test'
import type { Host } from '../../../src/gateway/contract/gateway-admin.ts'
import type { GatewayRequest } from '../../../src/gateway/process/host-headers.ts'
import type { Response } from '../../../src/gateway/process/response-page.ts'
import { RequestBody } from '../../../src/gateway/process/request-body.ts'
import { RequestLog } from '../../../src/gateway/process/request-log.ts'
import { Traffic } from '../../../src/gateway/process/traffic.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { collectedLines } from './support/collected-lines.ts'

const SHOP: Host = { name: 'shop.example', path: '/docs', service: 'shop', by: '', atMs: 0 }

/** Creates a gateway's traffic counters. `ended` resolves when the given number of requests have been logged. */
function startTraffic() {
  const clock = new ManualClock()
  const { log, lines } = collectedLines()
  const traffic = new Traffic({ clock, log: new RequestLog({ clock, log }) })
  return { clock, lines, traffic }
}

async function listen(t: TestContext, server: ReturnType<typeof createServer>): Promise<number> {
  t.after(() => {
    server.close()
    server.closeAllConnections?.()
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return (server.address() as AddressInfo).port
}

/** Responds in two parts after 30 ms on the test clock. */
function answering({ clock, traffic }: ReturnType<typeof startTraffic>, closed: () => void) {
  const answer = async (asked: GatewayRequest, response: Response): Promise<void> => {
    traffic.began(SHOP, asked, response, '203.0.113.9')
    response.once('close', closed)
    const body = new RequestBody(clock)
    traffic.passesBody(response, body)
    await buffer((asked as IncomingMessage).pipe(body))
    traffic.waits(response)
    const trace = '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01'
    traffic.traced(response, ['host', 'shop.example', 'x-note', 'traceparent', 'traceparent', trace])
    traffic.forwarded(response, 'worker-1')
    clock.advance(30)
    response.statusCode = 201
    ;(response as NodeJS.WritableStream).write('hello ')
    clock.advance(1_000)
    response.end('world')
  }
  return (asked: GatewayRequest, response: Response) => void answer(asked, response)
}

test('counts requests, bytes and time to first byte per host', async (t) => {
  const started = startTraffic()
  const { lines, traffic } = started
  const closed = Promise.withResolvers<void>()
  const port = await listen(t, createServer(answering(started, closed.resolve)))
  const asked = request({ port, host: '127.0.0.1', method: 'POST', path: '/docs/a?b=1', agent: new Agent() }).end(
    '12345',
  )
  const [answer] = (await once(asked, 'response')) as [IncomingMessage]
  assert.equal(String(await buffer(answer)), 'hello world')
  await closed.promise
  const counted = traffic.take().get('shop.example/docs')
  assert.deepEqual(counted?.requests, [0, 1, 0, 0, 0])
  assert.equal(counted.durations.indexOf(1), 4, 'within 50 ms')
  const { failures, sentBytes, waits, open } = counted
  assert.deepEqual({ failures, sentBytes, waits, open }, { failures: 0, sentBytes: 11, waits: 1, open: 0 })
  assert.equal(counted.receivedBytes, 5)
  assert.deepEqual([...traffic.take()], [], 'nothing is reported twice')
  assert.equal(lines[0]?.message, 'POST /docs/a 201')
  assert.equal(lines[0]?.fields['node'], 'worker-1')
  assert.equal(lines[0]?.fields['trace_id'], '4bf92f3577b34da6a3ce929d0e0e4736')
})

test('counts every byte once over HTTP/2', async (t) => {
  const started = startTraffic()
  const closed = Promise.withResolvers<void>()
  const server = createHttp2Server(answering(started, closed.resolve))
  const port = await listen(t, server as never)
  const session = connect(`http://127.0.0.1:${port}`)
  t.after(() => session.close())
  const stream = session.request({ ':method': 'POST', ':path': '/docs' })
  stream.end('1234567')
  assert.equal(String(await buffer(stream)), 'hello world')
  await closed.promise
  const counted = started.traffic.take().get('shop.example/docs')
  assert.deepEqual([counted?.receivedBytes, counted?.sentBytes], [7, 11])
})

test('counts a truncated response as a failure, but not an early client disconnect', async (t) => {
  const { traffic, lines } = startTraffic()
  const closed = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
  let count = 0
  const server = createServer((asked, response) => {
    traffic.began(SHOP, asked, response, '203.0.113.9')
    response.once('close', () => closed[count++]?.resolve())
    if (asked.url === '/leaves') asked.socket.destroy()
    else {
      response.write('half', () => {
        traffic.failed(response, 'the instance ended')
        response.destroy()
      })
    }
  })
  const port = await listen(t, server)
  for (const [at, path] of ['/leaves', '/breaks'].entries()) {
    const asked = request({ port, host: '127.0.0.1', path }).end()
    asked.on('response', (answer) => answer.on('error', () => {}).resume())
    asked.on('error', () => {})
    await closed[at]?.promise
  }
  const counted = traffic.take().get('shop.example/docs')
  assert.deepEqual([counted?.requests, counted?.failures], [[0, 1, 0, 1, 0], 1])
  assert.deepEqual(
    lines.map(({ level, fields }) => [level, fields['status'], fields['reason']]),
    [
      ['INFO', 499, undefined],
      ['WARNING', 200, 'the instance ended'],
    ],
  )
})

test('counts requests as failed once several clients in a row have given up waiting', () => {
  const clock = new ManualClock()
  const traffic = new Traffic({ clock, log: new RequestLog({ clock, log: collectedLines().log }) })
  const failuresAfter = (...visits: [method: string, waitMs: number, isAnswered?: true][]): number | undefined => {
    for (const [method, waitMs, isAnswered] of visits) {
      const request = Object.assign(new IncomingMessage(new Socket()), { method })
      const response = new ServerResponse(request)
      traffic.began(SHOP, request, response, '203.0.113.9')
      clock.advance(waitMs)
      if (isAnswered) response.end()
      response.emit('close')
    }
    return traffic.take().get('shop.example/docs')?.failures
  }
  const longPoll = ['GET', 30_000] as [string, number]
  assert.equal(failuresAfter(longPoll, longPoll, ['GET', 5, true], longPoll, longPoll), 0)
  assert.equal(failuresAfter(['GET', 100], ['POST', 30_000]), 0, 'a quick departure or a slow upload proves nothing')
  assert.equal(failuresAfter(longPoll, longPoll), 2)
  assert.equal(failuresAfter(['GET', 5, true], longPoll), 0)
})
