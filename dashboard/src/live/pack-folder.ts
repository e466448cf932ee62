import { TAR_BLOCK_BYTES } from '../../../src/base/binary/tar-block.ts'
import { nearServiceName } from '../../../src/base/services/service-name.ts'
import { UNVERSIONED } from '../../../src/bundles/contract/artifact.ts'
import { credentialIn, type ReadableFile } from '../../../src/service/definition/credential-content.ts'
import { isPlainSite, SITE_PAGE, sourceOfPage } from '../../../src/service/definition/plain-site.ts'
import { findPrivateData, isBuildFolder, publishingLine } from '../../../src/service/definition/private-data.ts'
import { isPythonService, PYTHON_MAIN } from '../../../src/service/definition/python-service.ts'
import { findServerCode, serverCodeText } from '../../../src/service/definition/server-code.ts'
import { isWebAppManifest } from '../../../src/service/definition/web-app-manifest.ts'
import { BUNDLE_MANIFEST_NAME, exclusionOf } from '../../../src/bundles/archive/exclusions.ts'
import { versionInPython, versionInSource } from '../../../src/builds/packing/version-in-source.ts'
import { tarHeader, tarPadding } from '../../../src/bundles/archive/tar-header.ts'

/** A file in a folder that the user dropped or selected. */
export interface FolderFile {
  /** Path relative to the folder, separated by `/`. */
  path: string
  file: File
}

/** A service folder packed into a bundle (docs/internals/bundle.md). */
export interface PackedFolder {
  service: string
  version: string
  files: number
  digest: string
  bytes: Uint8Array<ArrayBuffer>
}

/** Maximum bundle size. It is limited because the whole bundle is held in memory. */
const BYTES_MAX = 64 * 2 ** 20
const FILES_MAX = 2_000
/** Position of the byte that names the operating system in a gzip header; 255 means "unknown" (RFC 1952 section 2.3.1). */
const GZIP_SYSTEM_OFFSET = 9
const SDK = 'p2p-core'

type Json = Record<string, unknown>

/**
 * Packs a folder that needs no bundler: plain JavaScript or TypeScript without npm packages, or any other program.
 * @throws {Error} if the folder cannot be deployed from the browser; the message explains what to do
 */
export async function packFolder(folder: string, found: readonly FolderFile[]): Promise<PackedFolder> {
  const written = await jsonOf(found, 'manifest.json')
  const named = isWebAppManifest(written) ? {} : written
  const page = await found.find(({ path }) => path === SITE_PAGE)?.file.text()
  const script = await found.find(({ path }) => path === 'main.js')?.file.text()
  const entries = [...new Set(found.map(({ path }) => path.replace(/\/.*/, '')))]
  const python = (await found.find(({ path }) => path === PYTHON_MAIN)?.file.text()) ?? ''
  if (named['exec'] === undefined && isPythonService(entries, python)) return packPython(folder, found, named, python)

  const isSite = isPlainSite(named, entries, page, script)
  if (isSite && sourceOfPage(page ?? '') !== undefined) {
    throw new Error('This folder contains the source of a site. Build it and choose the output folder, such as dist.')
  }
  const manifest: Json = isSite ? { ...named, web: { files: '.' } } : named
  const packageJson = await jsonOf(found, 'package.json')
  const packages = Object.keys({
    ...(packageJson['dependencies'] as Json),
    ...(packageJson['optionalDependencies'] as Json),
  })
  const kind = manifest['kind'] ?? (manifest['exec'] === undefined ? 'process' : 'exec')
  const files = selectListedFiles(found, manifest['files'])
  if (isSite) await checkPublic(files, page ?? '')
  await checkData(folder, files, manifest)
  if (!isSite && packages.some((name) => name !== SDK)) {
    throw new Error('Services with npm dependencies cannot be packed in the browser. Use the command below.')
  }
  if (kind !== 'exec' && (manifest['web'] as Json | undefined)?.['files'] === undefined) {
    if (!files.some(({ path }) => path === 'main.ts' || path === 'main.js')) {
      throw new Error('This is not a service folder: it has no main.ts, no main.js and no "exec" in manifest.json.')
    }
  }
  checkSize(files)
  const main = isSite ? undefined : files.find(({ path }) => path === 'main.ts' || path === 'main.js')
  const own = main ? versionInSource(await main.file.text()) : UNVERSIONED
  const metadata = {
    service: textOf(manifest['name']) ?? (isSite ? nearServiceName(folder) : undefined) ?? folder,
    version: versionOf(manifest['version'] ?? packageJson['version'] ?? own),
  }
  const full = { ...manifest, name: metadata.service, version: metadata.version, kind }
  return pack({ ...metadata, kind, manifest: full }, files)
}

function packPython(folder: string, found: readonly FolderFile[], manifest: Json, main: string): Promise<PackedFolder> {
  const files = selectListedFiles(found, manifest['files'])
  checkSize(files)

  const service = textOf(manifest['name']) ?? folder
  const version = versionOf(manifest['version'] ?? versionInPython(main))
  const full = { ...manifest, pythonService: true, name: service, version, kind: manifest['kind'] ?? 'process' }
  return pack({ service, version, kind: full.kind, manifest: full }, files)
}

function checkSize(files: readonly FolderFile[]): void {
  const bytes = files.reduce((sum, { file }) => sum + file.size, 0)
  if (bytes > BYTES_MAX || files.length > FILES_MAX) {
    throw new Error('This folder is too large to pack in the browser. Use the command below.')
  }
}

/** @throws {Error} if a static site would publish server code or credentials */
async function checkPublic(files: readonly FolderFile[], page: string): Promise<void> {
  const readable = files.map(readableOf)
  const code = await findServerCode(readable, page)
  if (code.length > 0) {
    throw new Error(
      `This folder contains both index.html and server code: ${serverCodeText(code)}. Use the command below.`,
    )
  }
  for (const file of readable) {
    const kind = await credentialIn(file)
    if (kind !== undefined)
      throw new Error(
        `${file.path} appears to contain ${kind}, which anyone could download. Remove it from the folder.`,
      )
  }
}

/** @throws {Error} if a site would publish a dump, data or settings file that is not part of it */
async function checkData(folder: string, files: readonly FolderFile[], manifest: Json): Promise<void> {
  const site = textOf((manifest['web'] as Json | undefined)?.['files'])
  if (site === undefined) return

  const parts = site.split('/').filter((part) => part !== '' && part !== '.')
  const prefix = parts.map((part) => `${part}/`).join('')
  const listed = Array.isArray(manifest['files']) ? manifest['files'].map(String) : []
  const isBuilt = isBuildFolder(parts.at(-1) ?? folder)
  const { hidden } = await findPrivateData(files.map(readableOf), { prefix, listed, isBuilt })
  if (hidden.length === 0) return

  throw new Error(
    `No page refers to these files, and they may hold private data: ${hidden.join(', ')}. Remove them from the folder. To publish one, name it, as in ${publishingLine(listed)} in manifest.json.`,
  )
}

function readableOf({ path, file }: FolderFile): ReadableFile {
  return { path, sizeBytes: file.size, text: () => file.text() }
}

async function jsonOf(files: readonly FolderFile[], name: string): Promise<Json> {
  const file = files.find(({ path }) => path === name)
  if (!file) return {}
  try {
    return JSON.parse(await file.file.text()) as Json
  } catch (error) {
    throw new Error(`${name} is not valid JSON: ${error instanceof Error ? error.message : String(error)}`, {
      cause: error,
    })
  }
}

const textOf = (value: unknown): string | undefined => (typeof value === 'string' ? value : undefined)

/** Adds zeros to a version that has only one or two components: `1.2` becomes `1.2.0`. */
function versionOf(provided: unknown): string {
  const version = textOf(provided)
  if (version === undefined)
    throw new Error('The service has no version. Set one in main.ts or manifest.json, such as "version": "1.0.0".')
  return version.replace(/^(\d+)(\.\d+)?(?![\d.])/, (_, major: string, minor = '.0') => `${major}${minor}.0`)
}

/** Returns the files that belong to the service, sorted by path. `listed` is the manifest's "files" field. */
function selectListedFiles(found: readonly FolderFile[], listed: unknown): FolderFile[] {
  const names = Array.isArray(listed) ? listed.map((name) => String(name).replace(/^(!?)\.\/(?=.)|\/$/g, '$1')) : ['.']
  const excluded = names.flatMap((name) => (name.startsWith('!') ? name.slice(1) : []))
  const roots = [...names.filter((name) => !name.startsWith('!')), 'manifest.json', 'package.json']
  const isIn = (path: string, folder: string): boolean => path === folder || path.startsWith(`${folder}/`)
  const isTaken = (path: string, root: string): boolean => {
    if (root !== '.' && !isIn(path, root)) return false
    // Any directory along the path may be excluded, but an explicitly listed path is always included.
    const parts = path.split('/')
    const folders = parts.map((_, index) => parts.slice(0, index + 1).join('/'))
    const below = folders.filter((folder) => root === '.' || folder.length > root.length)
    return !below.some((folder) => exclusionOf(folder, root === '.' ? 'usual' : 'whole'))
  }
  return found
    .map(({ path, file }) => ({ path: path.normalize('NFC'), file }))
    .filter(({ path }) => roots.some((root) => isTaken(path, root)) && !excluded.some((name) => isIn(path, name)))
    .sort((a, b) => (a.path < b.path ? -1 : 1))
}

async function pack(
  metadata: { service: string; version: string; kind: unknown; manifest: Json },
  files: readonly FolderFile[],
): Promise<PackedFolder> {
  const contents = await Promise.all(
    files.map(async ({ path, file }) => ({ path, bytes: new Uint8Array(await file.arrayBuffer()) })),
  )
  const listed = await Promise.all(
    contents.map(async ({ path, bytes }) => ({
      path,
      sizeBytes: bytes.byteLength,
      sha256: await sha256(bytes),
      // Browsers do not expose file modes, so treat files that start with a shebang as executable.
      isExecutable: bytes[0] === 0x23 && bytes[1] === 0x21,
    })),
  )
  const head = new TextEncoder().encode(JSON.stringify({ format: 1, ...metadata, files: listed }))
  const parts: Uint8Array[] = [
    tarHeader(BUNDLE_MANIFEST_NAME, head.byteLength, false),
    head,
    tarPadding(head.byteLength),
  ]
  contents.forEach(({ path, bytes }, index) => {
    parts.push(
      tarHeader(path, bytes.byteLength, listed[index]?.isExecutable ?? false),
      bytes,
      tarPadding(bytes.byteLength),
    )
  })
  parts.push(new Uint8Array(2 * TAR_BLOCK_BYTES))
  const archive = new Blob(parts as Uint8Array<ArrayBuffer>[]).stream().pipeThrough(new CompressionStream('gzip'))
  const bytes = new Uint8Array(await new Response(archive).arrayBuffer())
  bytes[GZIP_SYSTEM_OFFSET] = 255
  return {
    service: metadata.service,
    version: metadata.version,
    files: files.length,
    digest: await sha256(bytes),
    bytes,
  }
}

async function sha256(bytes: Uint8Array<ArrayBuffer>): Promise<string> {
  const hash = new Uint8Array(await crypto.subtle.digest('SHA-256', bytes))
  return [...hash].map((byte) => byte.toString(16).padStart(2, '0')).join('')
}
