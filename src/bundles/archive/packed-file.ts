import { closeSync, constants, openSync, readSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { DeployError } from '../../base/errors.ts'
import { isExecutableFile } from '../../platform/os/index.ts'
import type { ReadableFile } from '../../service/index.ts'
import { invalidFolder } from './bundle-error.ts'

/** A file to be added to a bundle. */
export interface PackedFile {
  path: string
  sizeBytes: number
  isExecutable: boolean
  /** Where it is on disk, unless it is generated. */
  absolute?: string
  /** Reads the content from the beginning; may be called more than once. */
  content(): AsyncIterable<Uint8Array>
  /** Set for a small file on disk: reads it without the overhead of a stream. The next call, for any file, overwrites the result. */
  peek?: (() => Buffer) | undefined
}

const READ_BYTES = 64 * 1_024
const READ_FLAGS = constants.O_RDONLY | (constants.O_NOFOLLOW ?? 0)
const peeked = Buffer.allocUnsafe(READ_BYTES)

/** Creates an in-memory file. */
export function generatedFile(path: string, bytes: Uint8Array, isExecutable = false): PackedFile {
  return { path, sizeBytes: bytes.byteLength, isExecutable, content: () => Readable.from([bytes]) }
}

export function readable(file: PackedFile): ReadableFile {
  const read = async (): Promise<string> => (file.peek ? new TextDecoder().decode(file.peek()) : text(file.content()))
  return { path: file.path, sizeBytes: file.sizeBytes, text: read }
}

/** Returns the first chunk of a file, which is enough to recognise its format. */
export async function firstPart(file: PackedFile): Promise<Buffer> {
  for await (const part of file.content()) return Buffer.from(part)
  return Buffer.alloc(0)
}

/** @param absolute real path of the regular file that has this size and mode */
export function fileOnDisk(path: string, absolute: string, { size, mode }: { size: number; mode: number }): PackedFile {
  return {
    path,
    absolute,
    sizeBytes: size,
    isExecutable: isExecutableFile(absolute, mode),
    content: () => readPlainFile(absolute, path, size),
    peek: size < READ_BYTES ? () => readSmallFile(absolute, path, size) : undefined,
  }
}

/** Reads a file. Fails if the file's size has changed since it was selected, or if the file has been replaced by a link. */
async function* readPlainFile(
  absolute: string,
  path: string,
  sizeBytes: number,
): AsyncGenerator<Uint8Array, void, undefined> {
  if (sizeBytes < READ_BYTES) {
    yield Buffer.from(readSmallFile(absolute, path, sizeBytes))
    return
  }
  const handle = await open(absolute, READ_FLAGS).catch((error: unknown) => {
    throw fileChangedError(path, error)
  })
  try {
    let offset = 0
    for (;;) {
      const { bytesRead, buffer } = await handle.read(Buffer.allocUnsafe(READ_BYTES), 0, READ_BYTES, offset)
      if (offset + bytesRead > sizeBytes) throw fileChangedError(path)
      if (bytesRead === 0) break
      offset += bytesRead
      yield buffer.subarray(0, bytesRead)
    }
    if (offset < sizeBytes) throw fileChangedError(path)
  } finally {
    await handle.close()
  }
}

/**
 * Reads a file synchronously into a shared buffer. Packages contain thousands of small files, for which the overhead of asynchronous I/O
 * would exceed the time spent reading.
 */
function readSmallFile(absolute: string, path: string, sizeBytes: number): Buffer {
  let descriptor: number | undefined
  try {
    descriptor = openSync(absolute, READ_FLAGS)
    // Read one extra byte to detect a file that has grown.
    if (readSync(descriptor, peeked, 0, sizeBytes + 1, 0) !== sizeBytes) throw fileChangedError(path)
    return peeked.subarray(0, sizeBytes)
  } catch (error) {
    throw error instanceof DeployError ? error : fileChangedError(path, error)
  } finally {
    if (descriptor !== undefined) closeSync(descriptor)
  }
}

/** Creates the error for a file that changed during packing. @param cause the error from opening the file, if any */
export function fileChangedError(path: string, cause?: unknown): Error {
  const sentence = 'cannot be read, or changed during packing. Check its permissions and deploy again.'
  return invalidFolder('changed', path, sentence, cause)
}
