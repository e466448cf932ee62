/* A real image registry on loopback. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { closeSync, openSync, readFileSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { REGISTRY } from '../../../scripts/parts.ts'
import { freePort } from '../../support/free-port.ts'
import type { Cleanup } from './node-process.ts'

const OCI = 'application/vnd.oci.image'

export interface Pushed {
  mediaType: string
  digest: string
  size: number
}

export interface RegistryOptions {
  port?: number
  /** Sections of its configuration file. */
  settings?: object
  /** Command prefix that runs it on another test machine. */
  prefix?: readonly string[]
  /** A file for {@link takeManifestDownloads}. */
  accessLog?: string
}

/** Several registries can serve one directory. @returns its host and port */
export async function startRegistry(t: Cleanup, directory: string, options: RegistryOptions = {}): Promise<string> {
  const host = `127.0.0.1:${options.port ?? (await freePort())}`
  const file = join(directory, `${hash('sha256', JSON.stringify([host, options]))}.yaml`)
  const storage = { filesystem: { rootdirectory: directory } }
  const log = { accesslog: { disabled: options.accessLog === undefined } }
  writeFileSync(file, JSON.stringify({ version: '0.1', log, storage, http: { addr: host }, ...options.settings }))
  const [command, ...args] = [...(options.prefix ?? []), REGISTRY, 'serve', file]
  const accessLog = openSync(options.accessLog ?? '/dev/null', 'a')
  const child = spawn(command, args, { stdio: ['ignore', accessLog, 'pipe'] })
  closeSync(accessLog)
  const exited = once(child, 'exit')
  t.after(() => (child.kill(), exited))
  let output = ''
  await new Promise<void>((resolve, reject) => {
    child.stderr?.on('data', (part) => {
      output = (output + part).slice(-2_000)
      if (output.includes('listening on')) resolve()
    })
    exited.then(() => reject(new Error(`The registry exited: ${output}`)), reject)
  })
  return host
}

/** Returns the repository of each manifest that has been downloaded since the last call. Docker Hub counts these as pulls. */
export function takeManifestDownloads(accessLog: string): string[] {
  const requests = readFileSync(accessLog, 'utf8').matchAll(/"GET \/v2\/(\S+)\/manifests\/\S+ \S+" 200 /g)
  truncateSync(accessLog)
  return Array.from(requests, ([, repository = '']) => repository).sort()
}

/** @param repository with its host, such as `127.0.0.1:5000/team/app` */
function urlOf(repository: string, path: string): string {
  return `http://${repository.replace('/', '/v2/')}/${path}`
}

async function put(url: URL | string, type: string, content: Buffer): Promise<void> {
  const response = await fetch(url, { method: 'PUT', headers: { 'content-type': type }, body: new Uint8Array(content) })
  assert.equal(response.status, 201, await response.text())
}

function describe(mediaType: string, content: Buffer): Pushed {
  return { mediaType, digest: `sha256:${hash('sha256', content)}`, size: content.length }
}

async function pushBlob(repository: string, mediaType: string, content: Buffer): Promise<Pushed> {
  const blob = describe(mediaType, content)
  const started = await fetch(urlOf(repository, 'blobs/uploads/'), { method: 'POST' })
  await put(`${started.headers.get('location')}&digest=${blob.digest}`, 'application/octet-stream', content)
  return blob
}

async function pushManifest(repository: string, tag: string | undefined, mediaType: string, fields: object) {
  const content = Buffer.from(JSON.stringify({ schemaVersion: 2, mediaType, ...fields }))
  const manifest = describe(mediaType, content)
  await put(urlOf(repository, `manifests/${tag ?? manifest.digest}`), mediaType, content)
  return manifest
}

/** @param image its layers are uncompressed, and replace those that its configuration lists */
export async function pushImage(
  repository: string,
  tag: string | undefined,
  image: { config: object; layers: readonly Buffer[]; compress?: (layer: Buffer) => Buffer },
): Promise<Pushed & { blobs: Pushed[] }> {
  const { compress = gzipSync } = image
  const rootfs = { type: 'layers', diff_ids: image.layers.map((layer) => `sha256:${hash('sha256', layer)}`) }
  const text = Buffer.from(JSON.stringify({ ...image.config, rootfs }))
  const config = await pushBlob(repository, `${OCI}.config.v1+json`, text)
  const layers: Pushed[] = []
  for (const layer of image.layers) layers.push(await pushBlob(repository, `${OCI}.layer.v1.tar+gzip`, compress(layer)))
  return { ...(await pushManifest(repository, tag, `${OCI}.manifest.v1+json`, { config, layers })), blobs: layers }
}

/** @param images by platform, such as `linux/arm64/v8` */
export function pushIndex(repository: string, tag: string, images: Readonly<Record<string, Pushed>>): Promise<Pushed> {
  const manifests = Object.entries(images).map(([platform, { mediaType, digest, size }]) => {
    const [os, architecture, variant] = platform.split('/')
    return { mediaType, digest, size, platform: { os, architecture, variant } }
  })
  return pushManifest(repository, tag, `${OCI}.index.v1+json`, { manifests })
}
