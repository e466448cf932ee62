import { createHash } from 'node:crypto'
import { createReadStream, createWriteStream } from 'node:fs'
import { readFile, stat } from 'node:fs/promises'
import { hostname } from 'node:os'
import { join, posix } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import { promisify } from 'node:util'
import { createZstdDecompress, gzip } from 'node:zlib'
import { z } from 'zod'
import { formatBytes } from '../../base/binary/bytes.ts'
import { TAR_BLOCK_BYTES } from '../../base/binary/tar-block.ts'
import { CliError, messageOf } from '../../base/errors.ts'
import { tryParseJson } from '../../base/json/parse-json.ts'
import { plain } from '../../base/text/plain.ts'
import { type ImageConfig, parseImageConfig } from './bundle-image.ts'

/** `manifest.json`, which Docker also writes next to the OCI layout that it has used since version 25. */
const MANIFEST = z.array(z.object({ Config: z.string(), Layers: z.array(z.string()).nullish() }))
const END_MARKER = Buffer.alloc(2 * TAR_BLOCK_BYTES)
/** Holds the end marker, or an engine's error. */
const TAIL_BYTES = 4_096
/** The error of tar-stream has no code. */
const ENDS_IN_ENTRY = 'Unexpected end of data'
const ENGINE_ERROR = z.object({ errorDetail: z.object({ message: z.string() }) })
const GZIP_MAGIC = '1f8b'
const ZSTD_MAGIC = '28b52ffd'
/** A layer is compressed in blocks, several at a time. Each becomes a member of the gzip file. */
const BLOCK_BYTES = 1_024 * 1_024
/** The size of the thread pool of Node.js. */
const GZIP_THREADS = 4
/** Level 3 compresses about twice as fast as the default level, at the cost of a few percent in size. */
const GZIP_OPTIONS = { level: 3, chunkSize: BLOCK_BYTES }
const gzipBlock = promisify(gzip)

export interface SavedImage {
  config: string
  facts: ImageConfig
  /** The file of each layer, base layer first; undefined for a layer that the engine did not export. */
  layerFiles: (string | undefined)[]
}

/** An export has ended before its end marker. */
export class CutExportError extends Error {
  /** @param tail its last bytes. If Docker fails after its response has begun, it appends the error, and still reports success */
  constructor(sizeBytes: number, tail: Buffer) {
    const start = tail.lastIndexOf('{"errorDetail"')
    const reported = start === -1 ? undefined : ENGINE_ERROR.safeParse(tryParseJson(tail.toString('utf8', start))).data
    const reason = reported ? ` (${plain(reported.errorDetail.message)})` : ''
    super(
      `the container engine's export of the image broke off after ${formatBytes(sizeBytes)}${reason}. Check the engine's log and its free disk space, and deploy again`,
    )
  }
}

/** The output of `docker save`, spooled to a directory because `manifest.json` comes last. */
export class SavedArchive {
  readonly #directory: string
  /** Spooled files by entry name. Entry names never become paths. */
  readonly #files = new Map<string, string>()
  /** An archive stores a repeated layer as a link. */
  readonly #links = new Map<string, string>()
  #cut: CutExportError | undefined

  constructor(directory: string) {
    this.#directory = directory
  }

  /** It leaves a cut archive to {@link images}, so that the caller can first report why the engine has failed. */
  async spool(archive: Readable): Promise<void> {
    const { extract } = await import('tar-stream')
    const entries = extract()
    let entriesEnd = 0
    const spoolEntries = async (): Promise<void> => {
      for await (const entry of entries) {
        const { type, linkname, size } = entry.header
        entriesEnd = entry.offset + TAR_BLOCK_BYTES + Math.ceil(size / TAR_BLOCK_BYTES) * TAR_BLOCK_BYTES
        const name = posix.normalize(entry.header.name)
        if (linkname) this.#links.set(name, posix.join(type === 'symlink' ? posix.dirname(name) : '.', linkname))
        if (type !== 'file') {
          entry.resume()
          continue
        }
        const file = join(this.#directory, String(this.#files.size))
        this.#files.set(name, file)
        await pipeline(entry, createWriteStream(file, { mode: 0o600, highWaterMark: BLOCK_BYTES }))
      }
    }

    let sizeBytes = 0
    let tail = Buffer.alloc(0)
    archive.on('data', (chunk: Uint8Array) => {
      sizeBytes += chunk.byteLength
      tail = Buffer.concat([tail, chunk.subarray(-TAIL_BYTES)]).subarray(-TAIL_BYTES)
    })

    // A failure to spool also fails the pipeline, with a less useful error.
    const ends = await Promise.allSettled([spoolEntries(), pipeline(archive, entries)])
    const failure = ends.find((end) => end.status === 'rejected')
    if (failure && messageOf(failure.reason) !== ENDS_IN_ENTRY) throw failure.reason

    // tar-stream accepts an archive that ends between two entries. A layer ends with zeros too, so the marker must follow the last entry.
    const hasMarker =
      sizeBytes >= entriesEnd + END_MARKER.length && END_MARKER.equals(tail.subarray(-END_MARKER.length))
    if (failure || !hasMarker) this.#cut = new CutExportError(sizeBytes, tail)
  }

  /** Lists the images in the archive. @throws {CutExportError}; {Error} if the archive is malformed */
  async images(): Promise<SavedImage[]> {
    if (this.#cut) throw this.#cut

    const images: SavedImage[] = []
    for (const { Config, Layers } of MANIFEST.parse(JSON.parse(await this.#text('manifest.json')))) {
      const config = await this.#text(Config)
      const facts = parseImageConfig(config)
      images.push({ config, facts, layerFiles: facts.diffIds.map((_, index) => this.#file(Layers?.[index] ?? '')) })
    }
    return images
  }

  #file(entry: string): string | undefined {
    const name = posix.normalize(entry)
    return this.#files.get(this.#links.get(name) ?? name)
  }

  async #text(entry: string): Promise<string> {
    const file = this.#file(entry)
    if (file === undefined) throw new Error(`${entry} is missing`)
    return readFile(file, 'utf8')
  }
}

/** Returns a layer as a gzip file. Docker's containerd image store exports layers as the registry sent them: gzip or zstd. */
export async function gzippedLayer(
  saved: string,
  signal: AbortSignal,
): Promise<{ file: string; digest: string; sizeBytes: number }> {
  const magic = (await buffer(createReadStream(saved, { end: 3 }))).toString('hex')
  const file = magic.startsWith(GZIP_MAGIC) ? saved : `${saved}.gz`
  const hash = createHash('sha256')
  if (file === saved) for await (const chunk of createReadStream(file, { signal })) hash.update(chunk as Buffer)
  else {
    async function* compress(source: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
      const blocks = Readable.from(inBlocks(source), { highWaterMark: 1 })
      const members = blocks.map((block: Buffer) => gzipBlock(block, GZIP_OPTIONS), { concurrency: GZIP_THREADS })
      for await (const member of members as AsyncIterable<Buffer>) {
        hash.update(member)
        yield member
      }
    }
    const source = magic === ZSTD_MAGIC ? zstdContent(saved) : createReadStream(saved, { highWaterMark: BLOCK_BYTES })
    await pipeline(source, compress, createWriteStream(file, { mode: 0o600 }), { signal })
  }
  return { file, digest: hash.digest('hex'), sizeBytes: (await stat(file)).size }
}

/** Decompresses a layer. Early versions of Node.js 24 stop after its first frame, without an error. */
async function* zstdContent(file: string): AsyncGenerator<Buffer> {
  const { size } = await stat(file)
  const decoder = createZstdDecompress()
  // An error of either stream also ends the iteration below.
  pipeline(createReadStream(file, { highWaterMark: BLOCK_BYTES }), decoder).catch(() => {})
  yield* decoder

  if (decoder.bytesWritten < size) {
    const cause = `Node.js ${process.versions.node} on ${hostname()} cannot read an image layer that has several zstd frames`
    throw new CliError(
      'P2P_CLI_TOOL_FAILED',
      `${cause}. Upgrade it to the latest release of Node.js 24 or 26, or compress the image with gzip`,
    )
  }
}

/** Cuts at fixed offsets, so that a layer always gets the same digest and an interrupted upload can resume. */
async function* inBlocks(source: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let block = Buffer.allocUnsafe(BLOCK_BYTES)
  let filled = 0
  for await (const chunk of source) {
    for (let at = 0; at < chunk.byteLength; ) {
      const copied = chunk.copy(block, filled, at)
      at += copied
      filled += copied
      if (filled < BLOCK_BYTES) continue
      yield block
      block = Buffer.allocUnsafe(BLOCK_BYTES)
      filled = 0
    }
  }
  yield block.subarray(0, filled)
}
