import assert from 'node:assert/strict'
import { test } from 'node:test'
import { FRAME_HEADER_BYTES } from '../../../../src/base/frames.ts'
import { FRAME_BYTES_MAX, ChildChannel } from '../../../../src/service/child/child-channel.ts'
import { closed } from '../../../../src/rpc/connection-errors.ts'
import { turn } from '../support/node.ts'

/** Two ends; every write is one chunk for the other. */
function pair() {
  const received: string[] = []
  const control: unknown[] = []
  const writes: Buffer[] = []
  let isStalled = false
  const far: ChildChannel = new ChildChannel({
    label: 'far',
    pipe: { write: () => {}, close: () => {} },
    onCall: (payload) => received.push(Buffer.from(payload).toString()),
    onControl: (message) => control.push(message),
  })
  let isClosed = false
  const near = new ChildChannel({
    label: 'service shop#1',
    pipe: {
      write(bytes, done) {
        if (isStalled) return
        writes.push(Buffer.from(bytes))
        far.receive(Buffer.from(bytes))
        done()
      },
      close: () => (isClosed = true),
    },
    onCall: () => {},
    onControl: () => {},
  })
  return {
    near,
    far,
    received,
    control,
    writes,
    isClosed: () => isClosed,
    stall: () => (isStalled = true),
  }
}

test('messages of one callback leave in one write, in order, calls and control alike', async () => {
  const { near, received, control, writes } = pair()
  near.send(Buffer.from('one'))
  near.sendControl({ type: 'ping' })
  near.send(Buffer.from('two'))
  assert.equal(writes.length, 0)
  await turn()
  assert.deepEqual([writes.length, received, control], [1, ['one', 'two'], [{ type: 'ping' }]])
})

test('what was sent before the end still leaves; afterwards nothing does', async () => {
  const { near, received, isClosed } = pair()
  near.send(Buffer.from('last'))
  near.close('done')
  assert.deepEqual([received, isClosed()], [['last'], true])
  assert.throws(() => near.send(Buffer.from('late')), {
    code: 'P2P_TRANSPORT_CHANNEL_CLOSED',
    message: /service shop#1.*done/,
  })
  near.close()
  await turn()
  assert.deepEqual(received, ['last'])
})

test('a call that its end cuts short names the other end once', () => {
  const { near } = pair()
  near.ended('its process has ended')
  const { message } = closed(near.label, near.closed.reason)
  assert.equal(message, 'The connection to service shop#1 closed before the answer came: its process has ended')
})

test('too large, and too much for who does not read, is refused', () => {
  const { near, stall } = pair()
  assert.throws(() => near.send(Buffer.alloc(FRAME_BYTES_MAX + 1)), { code: 'P2P_TRANSPORT_TOO_LARGE' })
  stall()
  for (let i = 0; i < 4; i++) near.send(Buffer.alloc(FRAME_BYTES_MAX - FRAME_HEADER_BYTES))
  assert.throws(() => near.send(Buffer.from('x')), {
    code: 'P2P_TRANSPORT_OVERLOADED',
    message: /service shop#1 reads too slowly/,
  })
})

test('what is no frame, or no JSON, ends the channel', () => {
  for (const bytes of [Buffer.from([0xff, 0xff, 0xff, 0xff, 1]), Buffer.from([0, 0, 0, 1, 2, 0x7b])]) {
    const { far } = pair()
    far.receive(bytes)
    assert.equal(far.closed.aborted, true)
  }
})
