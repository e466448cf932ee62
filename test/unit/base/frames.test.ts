import assert from 'node:assert/strict'
import { test } from 'node:test'
import { codeOf } from '../../../src/base/errors.ts'
import { FrameWriter } from '../../../src/base/binary/frame-writer.ts'
import { FrameParser } from '../../../src/base/binary/frames.ts'
import { fc } from '../../support/fast-check.ts'

interface Frame {
  kind: number
  payload: Uint8Array
}

function encode(frames: Frame[]): Buffer {
  const pieces: Uint8Array[] = []
  const writer = new FrameWriter({ write: (bytes) => pieces.push(bytes) })
  for (const { kind, payload } of frames) writer.write(kind, payload)
  writer.drain()
  return Buffer.concat(pieces)
}

function collector(frameBytesMax = 1024): { parser: FrameParser; frames: Frame[] } {
  const frames: Frame[] = []
  const parser = new FrameParser(frameBytesMax, (kind, payload) => frames.push({ kind, payload: Buffer.from(payload) }))
  return { parser, frames }
}

test('encodes a frame as length, kind and payload', () => {
  assert.equal(encode([{ kind: 2, payload: Buffer.from('abc') }]).toString('hex'), '0000000302616263')
})

test('parses complete frames in order wherever the stream is split', () => {
  const frame = fc.record({ kind: fc.integer({ min: 0, max: 255 }), payload: fc.uint8Array({ maxLength: 300 }) })
  fc.assert(
    fc.property(fc.array(frame, { maxLength: 12 }), fc.array(fc.integer({ min: 1, max: 400 })), (frames, cuts) => {
      const bytes = encode(frames)
      const { parser, frames: received } = collector()
      let at = 0
      for (const cut of [...cuts, bytes.length]) {
        parser.push(bytes.subarray(at, at + cut))
        at += cut
        if (at >= bytes.length) break
      }
      assert.deepEqual(
        received,
        frames.map(({ kind, payload }) => ({ kind, payload: Buffer.from(payload) })),
      )
    }),
  )
})

test('parses frames that arrive one byte at a time', () => {
  const frames = [
    { kind: 1, payload: Buffer.from('first') },
    { kind: 2, payload: Buffer.alloc(0) },
    { kind: 1, payload: Buffer.alloc(1024, 7) },
  ]
  const { parser, frames: received } = collector()
  for (const byte of encode(frames)) parser.push(Buffer.from([byte]))
  assert.deepEqual(received, frames)
})

/** A sink that reads its input as late as allowed: just before it calls `done`. */
function slowLine() {
  const { parser, frames: received } = collector(1024 * 1024)
  const open: (() => void)[] = []
  const writer = new FrameWriter({
    write: (bytes, done) =>
      open.push(() => {
        parser.push(Buffer.from(bytes))
        done()
      }),
  })
  return { writer, open, received, sent: [] as Frame[] }
}

test('writers that share the block pool deliver frames unmodified to slow sinks', () => {
  const nearEndOfBlock = [16_384, 262_144].map((end) => fc.integer({ min: end - 12, max: end }))
  const length = fc.oneof(fc.nat(50), fc.nat(300_000), ...nearEndOfBlock)
  const step = fc.record({ isFirst: fc.boolean(), length, cut: fc.nat(20), taken: fc.nat(3) })
  fc.assert(
    fc.property(fc.array(step, { maxLength: 20 }), (steps) => {
      const lines = [slowLine(), slowLine()] as const
      for (const [kind, { isFirst, length, cut, taken }] of steps.entries()) {
        const { writer, open, sent } = lines[isFirst ? 0 : 1]
        const payload = Buffer.alloc(length, `frame ${kind}`)
        sent.push({ kind, payload: Buffer.from(payload) })
        writer.write(kind, payload.subarray(0, cut), payload.subarray(cut))
        payload.fill(0)
        assert.ok(open.length <= 1, 'one block at a time')
        for (let i = 0; i < taken; i++) open.shift()?.()
      }
      for (const { writer, open, sent, received } of lines) {
        writer.drain()
        for (const take of open) take()
        assert.deepEqual(received, sent)
        assert.equal(writer.backlogBytes, 0)
      }
    }),
  )
})

test('reuses blocks for large frames, except a block whose write failed', () => {
  const blocks = new Set<ArrayBufferLike>()
  const writerThatEnds = (error?: Error): FrameWriter =>
    new FrameWriter({
      write(bytes, done) {
        blocks.add(bytes.buffer)
        done(error)
      },
    })
  const working = writerThatEnds()
  const payload = Buffer.alloc(65_536)
  for (let i = 0; i < 100; i++) working.write(1, payload)
  assert.equal(blocks.size, 1)
  writerThatEnds(new Error('reset')).write(1, payload)
  working.write(1, payload)
  assert.equal(blocks.size, 2)
})

test('a frame in one chunk is not copied', () => {
  const bytes = encode([{ kind: 1, payload: Buffer.from('in place') }])
  let seen: Uint8Array | undefined
  new FrameParser(1024, (_kind, payload) => {
    seen = payload
  }).push(bytes)
  assert.equal(seen?.buffer, bytes.buffer)
})

test('accepts the largest allowed frame and rejects a larger one from its header, even if the header is split', () => {
  const { parser, frames } = collector(16)
  parser.push(encode([{ kind: 1, payload: Buffer.alloc(16) }]))
  assert.equal(frames.length, 1)
  const header = Buffer.from([0, 0, 0, 17, 1])
  const isTooLarge = (error: unknown): boolean => codeOf(error) === 'P2P_TRANSPORT_TOO_LARGE'
  assert.throws(() => collector(16).parser.push(header), isTooLarge)
  const { parser: split } = collector(16)
  split.push(header.subarray(0, 4))
  assert.throws(() => split.push(header.subarray(4)), isTooLarge)
  assert.throws(() => collector(16).parser.push(Buffer.from([255, 255, 255, 255, 1])), isTooLarge)
})
