/*
 * The layers of a build's output. Each is a compressed series of entries: the length of a JSON header in four bytes, that header, and a file's
 * content. These functions block, so only the build tool calls them.
 */
import { createHash, hash } from 'node:crypto'
import {
  closeSync,
  createWriteStream,
  existsSync,
  linkSync,
  lstatSync,
  mkdirSync,
  openSync,
  readFileSync,
  readSync,
  renameSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { constants, createGzip, createZstdCompress } from 'node:zlib'
import { formatBytes } from '../../base/binary/bytes.ts'
import { tryParseJson } from '../../base/json/parse-json.ts'
import { Semaphore } from '../../base/async/semaphore.ts'
import { bundleError } from '../../bundles/archive/bundle-error.ts'
import { ByteStreamReader } from '../../bundles/archive/byte-reader.ts'
import { type BundleOutput, LISTS_FOLDER, OUTPUT_FOLDER, OUTPUT_LIMITS } from '../../bundles/contract/build.ts'
import { staysInside } from './links.ts'

export type LayerFileEntry =
  | { type: 'file'; path: string; sizeBytes: number; isExecutable: boolean }
  | { type: 'link'; path: string; target: string }
  | { type: 'folder'; path: string }

type Layer = BundleOutput['layers'][number]

/** What the files of a layer hold, as long as their {@link stampOf} is the same. */
interface KnownContent {
  diffId: string
  hasNativeCode: boolean
}

/** The file beside the layers that has the {@link KnownContent} of each, by stamp. */
export const STAMPS_NAME = 'stamps.json'

const CHUNK_BYTES = 1_024 * 1_024
const HEADER_BYTES_MAX = 16_384
/** Packages change less often than the app, so they have layers of their own. */
const PACKAGES = /(^|\/)(node_modules|vendor|\.p2p)\//
/** Each of the two groups has about this many layers at most, or fewer that have {@link LAYER_BYTES_MIN}. */
const LAYERS_PER_GROUP = 24
const LAYER_BYTES_MIN = 2 * 1_024 * 1_024
/** Compression takes most of the time, so it gets every thread of Node.js's pool. */
const COMPRESSING_MAX = 4
/** The first bytes of an ELF and of a Mach-O file. */
const NATIVE = [0x7f454c46, 0xcffaedfe]

/** Holds the build's package manager. It does not tie a service to one kind of machine, because few services run it. */
export const TOOLS_FOLDER = '.p2p/tools/node_modules'

export function isNativeFile(path: string): boolean {
  const start = Buffer.alloc(4)
  const descriptor = openSync(path, 'r')
  readSync(descriptor, start)
  closeSync(descriptor)
  return NATIVE.includes(start.readUInt32BE())
}

const sizeOf = (entry: LayerFileEntry): number => (entry.type === 'file' ? entry.sizeBytes : 0)

/** @throws {DeployError} P2P_BUNDLE_TOO_LARGE */
export function checkLimits(count: number, bytes: number): void {
  const { entriesMax, bytesMax } = OUTPUT_LIMITS
  if (count <= entriesMax && bytes <= bytesMax) return
  const sentence = `has more than ${count > entriesMax ? `${entriesMax} files` : formatBytes(bytesMax)}. Delete what the service does not need at the end of the build command, or list what it needs in "files".`
  throw bundleError('P2P_BUNDLE_TOO_LARGE', 'output-too-large', undefined, sentence)
}

/** Whether a layer ends after an entry depends only on that entry, so a change leaves the other layers as they were. */
function divide(entries: readonly LayerFileEntry[]): LayerFileEntry[][] {
  const weightOf = (entry: LayerFileEntry): number => sizeOf(entry) + 100
  const average = entries.reduce((sum, entry) => sum + weightOf(entry), 0) / LAYERS_PER_GROUP
  const targetBytes = 2 ** Math.ceil(Math.log2(Math.max(average, LAYER_BYTES_MIN)))
  const layers: LayerFileEntry[][] = [[]]
  for (const entry of entries) {
    layers.at(-1)?.push(entry)
    if (hash('sha256', entry.path, 'buffer').readUInt32BE() / 2 ** 32 < weightOf(entry) / targetBytes) layers.push([])
  }
  return layers.filter((layer) => layer.length > 0)
}

/** Yields a layer's uncompressed bytes. */
function* contentOf(root: string, entries: readonly LayerFileEntry[], onNative?: () => void): Generator<Buffer> {
  let chunk = Buffer.allocUnsafe(CHUNK_BYTES)
  let filled = 0
  function* makeRoom(): Generator<Buffer> {
    if (filled + 2 * HEADER_BYTES_MAX <= CHUNK_BYTES) return
    yield chunk.subarray(0, filled)
    chunk = Buffer.allocUnsafe(CHUNK_BYTES)
    filled = 0
  }
  for (const entry of entries) {
    yield* makeRoom()
    const length = chunk.write(JSON.stringify(entry), filled + 4)
    filled = chunk.writeUInt32BE(length, filled) + length
    if (entry.type !== 'file') continue
    const descriptor = openSync(join(root, entry.path), 'r')
    for (let offset = 0; offset < entry.sizeBytes; ) {
      const count = readSync(
        descriptor,
        chunk,
        filled,
        Math.min(entry.sizeBytes - offset, CHUNK_BYTES - filled),
        offset,
      )
      if (count === 0) throw new Error(`${entry.path} changed after the build had ended`)
      const isNative = offset === 0 && count >= 4 && NATIVE.includes(chunk.readUInt32BE(filled))
      if (isNative && !entry.path.includes(TOOLS_FOLDER)) onNative?.()
      offset += count
      filled += count
      yield* makeRoom()
    }
    closeSync(descriptor)
  }
  yield chunk.subarray(0, filled)
}

/** Changes whenever one of the files does, because no program can set a file's change time. */
function stampOf(root: string, entries: readonly LayerFileEntry[]): string {
  const files = entries.filter(({ type }) => type === 'file')
  const versions = files.map(({ path }) => {
    const { ino, ctimeMs, mtimeMs } = lstatSync(join(root, path))
    // Each build links the package manager's files again, which sets that time.
    return [ino, path.startsWith(TOOLS_FOLDER) ? 0 : ctimeMs, mtimeMs]
  })
  return hash('sha256', JSON.stringify([entries, versions]))
}

function examine(root: string, entries: readonly LayerFileEntry[]): KnownContent {
  let hasNativeCode = false
  const plain = createHash('sha256')
  for (const chunk of contentOf(root, entries, () => (hasNativeCode = true))) plain.update(chunk)
  return { diffId: plain.digest('hex'), hasNativeCode }
}

/**
 * Writes layers into a directory, each named after its digest. Files that are unchanged since the previous call are not read again.
 * @param existing layers that are already there, and need not be compressed again
 */
export async function packLayers(
  root: string,
  entries: readonly LayerFileEntry[],
  directory: string,
  existing: readonly Layer[],
  isZstd = false,
): Promise<{ layers: Layer[]; hasNativeCode: boolean }> {
  const stampsFile = join(directory, STAMPS_NAME)
  const earlier = existsSync(stampsFile) ? tryParseJson(readFileSync(stampsFile, 'utf8')) : undefined
  const stamps: Record<string, KnownContent> = {}
  const { packages = [], app = [] } = Object.groupBy(entries, ({ path }) => (PACKAGES.test(path) ? 'packages' : 'app'))
  const pack = async (own: readonly LayerFileEntry[]): Promise<Layer> => {
    const stamp = `${isZstd ? 'zstd-' : ''}${stampOf(root, own)}`
    // Compressing with zstd costs no more than hashing the files first, and gives the same digest for the same files.
    const known = (earlier as typeof stamps | undefined)?.[stamp] ?? (isZstd ? undefined : examine(root, own))
    let hasNativeCode = known?.hasNativeCode ?? false
    const layer =
      existing.find(({ diffId }) => diffId === known?.diffId) ??
      (await compress(
        contentOf(root, own, () => (hasNativeCode = true)),
        join(directory, `${stamp}.new`),
        isZstd ? undefined : known?.diffId,
      ))
    stamps[stamp] = { diffId: layer.diffId, hasNativeCode }
    return layer
  }
  const threads = new Semaphore(COMPRESSING_MAX)
  const layers = await Promise.all([...divide(packages), ...divide(app)].map((own) => threads.run(() => pack(own))))
  writeFileSync(stampsFile, JSON.stringify(stamps))
  return { layers, hasNativeCode: Object.values(stamps).some(({ hasNativeCode }) => hasNativeCode) }
}

/** @param diffId the content's hash for a gzipped layer, and undefined for a zstd layer */
async function compress(content: Iterable<Buffer>, unfinished: string, diffId: string | undefined): Promise<Layer> {
  const compressed = createHash('sha256')
  const file = createWriteStream(unfinished)
  const compressor =
    diffId === undefined
      ? createZstdCompress({ chunkSize: CHUNK_BYTES, params: { [constants.ZSTD_c_compressionLevel]: 1 } })
      : createGzip({ chunkSize: CHUNK_BYTES, level: 1 })
  compressor.on('data', (chunk: Buffer) => compressed.update(chunk))
  await pipeline(content, compressor, file)
  const digest = compressed.digest('hex')
  renameSync(unfinished, join(dirname(unfinished), digest))
  return { diffId: diffId ?? digest, digest, sizeBytes: file.bytesWritten }
}

export interface LayerSource {
  digest: string
  /** Its uncompressed bytes, or the directory of an earlier bundle that has its files. */
  from: (() => AsyncIterable<Uint8Array>) | string
}

/**
 * Writes layers into a bundle's directory. Anyone who may deploy can upload layers, so nothing in them is trusted. Links
 * are created last, so that nothing is written through one.
 * @throws {DeployError} P2P_BUNDLE_ENTRY_FORBIDDEN, P2P_BUNDLE_TOO_LARGE; errors of the disk
 */
export async function unpackLayers(layers: readonly LayerSource[], directory: string): Promise<void> {
  const root = join(directory, OUTPUT_FOLDER)
  const folders = new Set<string>()
  const links: { path: string; target: string }[] = []
  let count = 0
  let bytes = 0
  const admit = (entry: LayerFileEntry): void => {
    if (!isSafe(entry)) throw forbidden(entry.path)
    checkLimits(++count, (bytes += sizeOf(entry)))
    const folder = entry.type === 'folder' ? entry.path : dirname(entry.path)
    if (!folders.has(folder)) mkdirSync(join(root, folder), { recursive: true, mode: 0o700 })
    folders.add(folder)
    if (entry.type === 'link') links.push(entry)
  }
  for (const path of [root, join(directory, LISTS_FOLDER)]) mkdirSync(path, { mode: 0o700 })
  for (const { digest, from } of layers) {
    const entries =
      typeof from === 'string' ? linkLayer(from, digest, root, admit) : await writeLayer(from(), root, admit)
    writeFileSync(join(directory, LISTS_FOLDER, digest), JSON.stringify(entries))
  }
  for (const { path, target } of links) symlinkSync(target, join(root, path))
}

async function writeLayer(
  content: AsyncIterable<Uint8Array>,
  root: string,
  admit: (entry: LayerFileEntry) => void,
): Promise<LayerFileEntry[]> {
  const reader = new ByteStreamReader(content)
  const entries: LayerFileEntry[] = []
  // Most files are within one chunk, and waiting for their parts would cost as much as writing them.
  while (!(await reader.isAtEnd())) {
    const length = Buffer.from(reader.takeBuffered(4) ?? (await reader.take(4, undefined))).readUInt32BE()
    if (length > HEADER_BYTES_MAX) throw forbidden(undefined)
    const header = reader.takeBuffered(length) ?? (await reader.take(length, undefined))
    const entry = JSON.parse(Buffer.from(header).toString()) as LayerFileEntry
    admit(entry)
    entries.push(entry)
    if (entry.type !== 'file') continue
    // Mounts protect the file. Its mode must let the program change its own duplicate in an overlay.
    const descriptor = openSync(join(root, entry.path), 'wx', entry.isExecutable ? 0o700 : 0o600)
    const whole = reader.takeBuffered(entry.sizeBytes)
    if (whole) writeFileSync(descriptor, whole)
    else for await (const part of reader.stream(entry.sizeBytes, entry.path)) writeFileSync(descriptor, part)
    closeSync(descriptor)
  }
  return entries
}

/** Hard links take no space, and a fraction of the time. @throws {Error} if a file has changed since it was unpacked */
function linkLayer(
  earlier: string,
  digest: string,
  root: string,
  admit: (entry: LayerFileEntry) => void,
): LayerFileEntry[] {
  const list = join(earlier, LISTS_FOLDER, digest)
  const unpackedAtMs = lstatSync(list).mtimeMs
  const entries = JSON.parse(readFileSync(list, 'utf8')) as LayerFileEntry[]
  for (const entry of entries) {
    admit(entry)
    if (entry.type !== 'file') continue
    // The path has been checked, so it needs no normalising.
    const source = `${earlier}/${OUTPUT_FOLDER}/${entry.path}`
    const stats = lstatSync(source)
    if (!stats.isFile() || stats.size !== entry.sizeBytes || stats.mtimeMs > unpackedAtMs)
      throw new Error(`${source} has changed`)
    linkSync(source, `${root}/${entry.path}`)
  }
  return entries
}

function forbidden(path: string | undefined): Error {
  return bundleError('P2P_BUNDLE_ENTRY_FORBIDDEN', 'layer-entry', path, 'is not allowed in a layer.')
}

function isSafe(entry: LayerFileEntry): boolean {
  const invalid = process.platform === 'win32' ? /^[. ]*$|[\\:]/ : /^\.{0,2}$/
  if (entry.path.split('/').some((name) => invalid.test(name))) return false
  if (entry.type === 'file') return Number.isSafeInteger(entry.sizeBytes) && entry.sizeBytes >= 0
  return entry.type === 'folder' || (entry.type === 'link' && staysInside(entry.path, entry.target))
}
