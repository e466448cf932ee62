/*
 * Serves the files of the key `serve`. The node reads them with its own rights, while the program and its visitors
 * control their names and contents. So no link is followed, and no file may run scripts in the site's origin.
 */
import { closeSync, fstatSync } from 'node:fs'
import { type FileHandle, open, realpath, stat } from 'node:fs/promises'
import { createServer, type IncomingMessage, type ServerResponse, STATUS_CODES } from 'node:http'
import { basename, dirname, extname, join } from 'node:path'
import { type Duplex, duplexPair } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { contentType } from 'mime-types'
import { messageOf } from '../../base/errors.ts'
import { servedFolders } from '../../base/services/served-paths.ts'
import { openRealPath } from '../processes/open-real-path.ts'
import { volumePathOf } from '../processes/volume-folders.ts'
import type { ServiceSpec } from '../service-spec.ts'
import { uploadHeaders } from '../../base/net/upload-headers.ts'

const MISSING_CODES = ['ENOENT', 'ENOTDIR', 'ENAMETOOLONG', 'ELOOP']
/** The gateway has already limited the headers, and adds its own. */
const HEADER_BYTES_MAX = 256 * 1_024

export interface VolumeFilesOptions {
  stateDirectory: string
  spec: ServiceSpec
  /** Called if a file exists, but cannot be read. */
  onUnreadable: (reason: string) => void
}

interface ByteRange {
  start: number
  /** The last byte, inclusive. */
  end: number
}

/** Returns an HTTP/1.1 connection on which the service's public files are served. */
export function connectToVolumeFiles(options: VolumeFilesOptions): Duplex {
  const [client, accepted] = duplexPair()
  client.once('close', () => accepted.destroy())
  accepted.once('close', () => client.destroy())

  const server = createServer({ maxHeaderSize: HEADER_BYTES_MAX }, (request, response) => {
    answer(options, request, response).catch((error: NodeJS.ErrnoException) => {
      if (response.headersSent) return void response.destroy()
      if (MISSING_CODES.includes(error.code ?? '')) return refuse(response, 404)

      options.onUnreadable(error.code ?? messageOf(error))
      refuse(response, error.code === 'EACCES' ? 403 : 500)
    })
  })
  server.emit('connection', accepted)
  return client
}

async function answer(options: VolumeFilesOptions, request: IncomingMessage, response: ServerResponse): Promise<void> {
  const path = await filePathOf(options, request.url ?? '/')
  if (path === undefined) return refuse(response, 404)

  const file = await openRegularFile(path)
  if (!file) return refuse(response, 404)

  try {
    setContentHeaders(response, path)
    await sendFile(file, request, response)
  } finally {
    await file.close()
  }
}

/** @returns undefined if the URL names a hidden file or anything outside the served folders */
async function filePathOf({ stateDirectory, spec }: VolumeFilesOptions, url: string): Promise<string | undefined> {
  const [path = ''] = url.split('?', 1)
  const folder = servedFolders(spec.manifest.serve).find(({ prefix }) => path.startsWith(prefix))
  if (!folder) return undefined

  const names = path.slice(folder.prefix.length).split('/').map(decodeName)
  if (names.some((name) => /^$|^\.|[/\\\p{Cc}]/u.test(name))) return undefined

  // An operator may have linked the data directory to another disk. Only what is below it is the program's.
  const volume = volumePathOf(stateDirectory, spec, folder.volume)
  const dataDirectory = await realpath(dirname(volume))
  return join(dataDirectory, basename(volume), ...folder.subfolder, ...names)
}

/** @returns an empty name if the encoding is invalid */
function decodeName(segment: string): string {
  try {
    return decodeURIComponent(segment)
  } catch {
    return ''
  }
}

/** @returns undefined for a folder, pipe or device, and for a path that contains a symbolic link */
async function openRegularFile(path: string): Promise<FileHandle | undefined> {
  if ((await realpath(path)) !== path) return undefined
  // Other systems have no sandbox, so a program could read the target of a link itself.
  if (process.platform !== 'linux') return (await stat(path)).isFile() ? open(path) : undefined

  // The program may swap a folder for a link at any time, so what counts is the file that was in fact opened.
  const descriptor = openRealPath(path)
  try {
    return fstatSync(descriptor).isFile() ? await open(`/proc/self/fd/${descriptor}`) : undefined
  } finally {
    closeSync(descriptor)
  }
}

function setContentHeaders(response: ServerResponse, path: string): void {
  const type = contentType(extname(path)) || 'application/octet-stream'
  response.setHeader('content-type', type)
  for (const [name, value] of Object.entries(uploadHeaders(type))) response.setHeader(name, value)
}

async function sendFile(file: FileHandle, request: IncomingMessage, response: ServerResponse): Promise<void> {
  const { size, mtimeMs } = await file.stat()
  const etag = `"${size.toString(16)}-${Math.trunc(mtimeMs).toString(16)}"`
  response.setHeader('etag', etag)
  // An upload may be replaced or deleted at any time.
  response.setHeader('cache-control', 'no-cache')
  response.setHeader('accept-ranges', 'bytes')
  if (request.headers['if-none-match']?.includes(etag)) return void response.writeHead(304).end()

  const { range: requested = '', 'if-range': rangeEtag = etag } = request.headers
  const range = rangeEtag === etag ? parseRange(requested, size) : undefined
  if (range && range.start > range.end) {
    response.setHeader('content-range', `bytes */${size}`)
    return refuse(response, 416)
  }

  const { start, end } = range ?? { start: 0, end: size - 1 }
  if (range) response.setHeader('content-range', `bytes ${start}-${end}/${size}`)
  response.writeHead(range ? 206 : 200, { 'content-length': end - start + 1 })
  if (request.method === 'HEAD' || size === 0) return void response.end()

  const content = file.createReadStream({ start, end })
  await pipeline(content, response, { end: false })
  // If the file has shrunk meanwhile, the client would wait for the rest.
  if (start + content.bytesRead > end) response.end()
  else response.destroy()
}

/** Parses a single range. RFC 9110 allows a server to ignore any other, and send the whole file. */
function parseRange(header: string, size: number): ByteRange | undefined {
  const [, first, last] = /^bytes=(\d*)-(\d*)$/.exec(header) ?? []
  if (first) return { start: Number(first), end: Math.min(last ? Number(last) : Infinity, size - 1) }
  if (last) return { start: Math.max(size - Number(last), 0), end: size - 1 }
  return undefined
}

function refuse(response: ServerResponse, status: number): void {
  response.writeHead(status, { 'content-type': 'text/plain', 'cache-control': 'no-cache' })
  response.end(`${STATUS_CODES[status]}\n`)
}
