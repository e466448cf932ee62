import assert from 'node:assert/strict'
import { test } from 'node:test'
import { FRAME_HEADER_BYTES } from '../../../../src/base/binary/frames.ts'
import { FRAME_BYTES_MAX, ChildChannel } from '../../../../src/service/child/child-channel.ts'
import { closedError } from '../../../../src/rpc/connection-errors.ts'
import { turn } from '../support/node.ts'

/** Creates both ends of a channel. Each write arrives as one chunk. */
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

test('batches calls and control messages from one callback into one write, in order', async () => {
  const { near, received, control, writes } = pair()
  near.send(Buffer.from('one'))
  near.sendControl({ type: 'ping' })
  near.send(Buffer.from('two'))
  assert.equal(writes.length, 0)
  await turn()
  assert.deepEqual([writes.length, received, control], [1, ['one', 'two'], [{ type: 'ping' }]])
})

test('flushes pending messages on close, and sends nothing afterwards', async () => {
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

test('names the peer once in the error for a call interrupted by close', () => {
  const { near } = pair()
  near.ended('the process exited')
  const { message } = closedError(near.label, near.closed.reason)
  assert.equal(message, 'The connection to service shop#1 closed before the response arrived: the process exited')
})

test('rejects oversized messages, and further messages when the peer is not reading', () => {
  const { near, stall } = pair()
  assert.throws(() => near.send(Buffer.alloc(FRAME_BYTES_MAX + 1)), { code: 'P2P_TRANSPORT_TOO_LARGE' })
  stall()
  for (let i = 0; i < 4; i++) near.send(Buffer.alloc(FRAME_BYTES_MAX - FRAME_HEADER_BYTES))
  assert.throws(() => near.send(Buffer.from('x')), {
    code: 'P2P_TRANSPORT_OVERLOADED',
    message: /service shop#1 is reading too slowly/,
  })
})

test('closes on an invalid frame or invalid JSON', () => {
  for (const bytes of [Buffer.from([0xff, 0xff, 0xff, 0xff, 1]), Buffer.from([0, 0, 0, 1, 2, 0x7b])]) {
    const { far } = pair()
    far.receive(bytes)
    assert.equal(far.closed.aborted, true)
  }
})
