import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, get, type IncomingMessage, type ServerResponse } from 'node:http'
import { connect, createServer as createHttp2Server } from 'node:http2'
import type { AddressInfo } from 'node:net'
import type { Readable } from 'node:stream'
import { test } from 'node:test'
import type { GatewayRequest } from '../../../src/gateway/process/host-headers.ts'
import type { Response } from '../../../src/gateway/process/response-page.ts'
import { OpenResponses } from '../../../src/gateway/process/open-responses.ts'
import { RequestLog } from '../../../src/gateway/process/request-log.ts'
import { Traffic } from '../../../src/gateway/process/traffic.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { collectedLines } from './support/collected-lines.ts'

const HOST = { name: 'shop.example', path: '/', service: 'shop', by: '', atMs: 0 }
const BLOCK = Buffer.alloc(8_000_000)

for (const protocol of ['HTTP/1.1', 'HTTP/2']) {
  test(`${protocol}: continues a download with a full buffer while it is read, and aborts and logs it when it stalls`, async (t) => {
    const clock = new ManualClock()
    const { log, lines } = collectedLines()
    const traffic = new Traffic({ clock, log: new RequestLog({ clock, log }) })
    const responses = new OpenResponses({ clock, traffic })
    const begun = Promise.withResolvers<ServerResponse>()
    const respond = (request: GatewayRequest, response: Response): void => {
      responses.add(request, response)
      traffic.began(HOST, request, response, '203.0.113.9')
      const write = (): boolean => (response as ServerResponse).write(BLOCK)
      response.on('drain', write)
      write()
      begun.resolve(response as ServerResponse)
    }
    const server = protocol === 'HTTP/2' ? createHttp2Server(respond) : createServer(respond)
    await once(server.listen(0, '127.0.0.1'), 'listening')
    t.after(() => server.close())
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    const session = protocol === 'HTTP/2' ? connect(url) : undefined
    t.after(() => session?.destroy())
    const download: Readable = session?.request() ?? ((await once(get(url), 'response'))[0] as IncomingMessage)
    t.after(() => download.destroy())
    const failed = once(download, 'error')
    const response = await begun.promise

    for (let looks = 0; looks < 8; looks++) {
      download.resume()
      await once(response, 'drain')
      download.pause()
      clock.advance(15_000)
    }
    assert.equal(traffic.take().get(HOST.name)?.open, 1)

    clock.advance(75_000)
    await once(response, 'close')
    download.resume()
    await failed
    assert.match(JSON.stringify(lines), /GET \/ 499.*response aborted: the client read nothing for a minute/)
  })
}
