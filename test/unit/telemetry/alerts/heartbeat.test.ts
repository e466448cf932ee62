import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { test } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { createHeartbeat } from '../../../../src/telemetry/alerts/heartbeat.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

test('sends a heartbeat every minute, and logs a failure once', async (t) => {
  const server = createServer((request, response) => {
    response.statusCode = status
    response.end()
    server.emit('beat', request.url)
  })
  let status = 200
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.after(() => server.close())
  const clock = new ManualClock()
  const warned = Promise.withResolvers<object>()
  const log = { ...silentLogger, warning: (_message: string, fields: object = {}) => warned.resolve(fields) }
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/ping/secret`
  const heartbeat = createHeartbeat({ clock, log }, { url })

  const first = once(server, 'beat')
  await heartbeat.start(new AbortController().signal)
  assert.deepEqual(await first, ['/ping/secret'])
  status = 503
  const second = once(server, 'beat')
  clock.advance(60_000)
  await second
  assert.doesNotMatch(JSON.stringify(await warned.promise), /secret/)
  await heartbeat.stop()
})
