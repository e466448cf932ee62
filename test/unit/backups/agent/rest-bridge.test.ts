import assert from 'node:assert/strict'
import { once } from 'node:events'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { openRestBridge } from '../../../../src/backups/agent/rest-bridge.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

test('the bridge repeats the request that opens a repository until the other node responds', async (t) => {
  const clock = new ManualClock()
  const failed = new EventTarget()
  let sent = 0
  const bridge = await openRestBridge({
    clock,
    uploads: new Map(),
    onFailure: (error) => assert.fail(String(error)),
    async send() {
      if (++sent > 1) return Readable.from([{ size: 7 }])
      setImmediate(() => failed.dispatchEvent(new Event('failed')))
      throw new Error('the peer stopped responding')
    },
  })
  t.after(() => bridge.close())
  const response = fetch(`http://127.0.0.1:${new URL(bridge.url.replace('rest:', '')).port}/config`, {
    method: 'HEAD',
    headers: { authorization: `Basic ${btoa(`p2p:${bridge.password}`)}` },
  })
  await once(failed, 'failed')
  clock.advance(3_000)
  assert.equal((await response).headers.get('content-length'), '7')
})
