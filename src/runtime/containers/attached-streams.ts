import { once } from 'node:events'
import type { Socket } from 'node:net'
import { PassThrough, type Readable, Writable } from 'node:stream'

/** A frame starts with the stream's number, three zeros and the length of its payload. */
const HEADER_BYTES = 8
const STDERR = 2
const FIRST_BYTES_MAX = 1_024

/** The standard streams of a process in a container. */
export interface AttachedStreams {
  stdin: Writable
  stdout: Readable
  stderr: Readable
  /** Resolves when all output has been read, or the connection is lost. */
  ended: Promise<void>
  /** Returns the start of the output, where Docker explains why it could not start a command. */
  firstOutput(): string
  /** Reads the rest of the output without passing it on. The input stays open. */
  discardOutput(): void
  close(): void
}

/**
 * Splits the engine's multiplexed connection. A slow reader slows down the process.
 * @param isTerminal whether the process has a terminal, whose output is a single stream without frames
 */
export function attachedStreams(socket: Socket, isTerminal = false): AttachedStreams {
  const stdout = new PassThrough()
  const stderr = new PassThrough()
  const closing = new AbortController()
  const discarding = new AbortController()
  let first = ''
  const copy = async (): Promise<void> => {
    let header = Buffer.alloc(0)
    let left = isTerminal ? Number.POSITIVE_INFINITY : 0
    let target = stdout
    for await (let chunk of socket as AsyncIterable<Buffer>) {
      while (chunk.length > 0) {
        const part = chunk.subarray(0, left > 0 ? left : HEADER_BYTES - header.length)
        chunk = chunk.subarray(part.length)
        if (left > 0) {
          left -= part.length
          first ||= part.toString('latin1', 0, FIRST_BYTES_MAX)
          const { signal } = discarding
          if (!signal.aborted && !target.write(part)) await once(target, 'drain', { signal }).catch(() => {})
          continue
        }
        header = Buffer.concat([header, part])
        if (header.length < HEADER_BYTES) continue
        target = header[0] === STDERR ? stderr : stdout
        left = header.readUInt32BE(4)
        header = Buffer.alloc(0)
      }
    }
  }
  const ended = copy()
    .catch(() => {})
    .then(async () => {
      const read = [stdout, stderr].map((stream) => once(stream.end(), 'close', { signal: closing.signal }))
      await Promise.allSettled(read)
    })
  // Closing the input must leave the connection open for the output.
  const stdin = new Writable({
    write: (chunk: Buffer, _encoding, done) => void socket.write(chunk, done),
    final: (done) => void socket.end(done),
  })
  const close = (): void => {
    discarding.abort()
    closing.abort()
    socket.destroy()
  }
  return { stdin, stdout, stderr, ended, firstOutput: () => first, discardOutput: () => discarding.abort(), close }
}
