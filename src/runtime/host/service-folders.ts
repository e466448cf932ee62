import { basename, join } from 'node:path'
import { RpcError } from '../../base/errors.ts'
import type { ServiceKind } from '../../base/services/service-name.ts'
import type { Files } from '../../base/files.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { ReadableFile } from '../../service/definition/credential-content.ts'
import { requestedPermissions, type Manifest, parseManifest, readManifest } from '../../service/definition/manifest.ts'
import { isPlainSite, SITE_PAGE } from '../../service/definition/plain-site.ts'
import { isPythonService, PYTHON_MAIN } from '../../service/definition/python-service.ts'
import { findServerCode, SITE_OR_PROGRAM, serverCodeText } from '../../service/definition/server-code.ts'
import type { ServiceSpec } from '../service-spec.ts'
import { type FolderContents, holdsService, type UnusableFolder, whyNoService } from '../drivers/unusable-folder.ts'

/** Maximum number of service folders. More than this suggests that `services_directory` points to the wrong directory. */
const SERVICES_MAX = 256

export interface ServiceFolders {
  /** Paths of the folders that hold a service, sorted by name. */
  services: string[]
  /** Directories that were probably meant to be services, with the reason why each cannot run. */
  unusable: ReadonlyMap<string, UnusableFolder>
}

/** @param directory the services directory; a missing directory is treated as empty */
export async function findServiceFolders(
  { files, log }: { files: Files; log: Logger },
  directory: string,
): Promise<ServiceFolders> {
  if (!(await files.facts(directory))) return { services: [], unusable: new Map() }
  const names = (await files.list(directory)).sort()
  if (names.length > SERVICES_MAX) {
    const fields = { directory, found: names.length, limit: SERVICES_MAX }
    log.warning('Too many entries in services directory; skipping the rest', fields)
  }
  const paths = names.slice(0, SERVICES_MAX).map((name) => join(directory, name))
  const contents = await Promise.all(paths.map((path) => contentsOf(files, path)))
  const services: string[] = []
  const unusable = new Map<string, UnusableFolder>()
  for (const [index, path] of paths.entries()) {
    const found = contents[index]
    if (!found) continue
    if (holdsService(found)) {
      services.push(path)
      continue
    }
    const why = whyNoService(basename(path), found)
    if (why !== undefined) unusable.set(path, why)
  }
  return { services, unusable }
}

/** Returns undefined if the path is a regular file, such as the key file. */
async function contentsOf(files: Files, path: string): Promise<FolderContents | undefined> {
  const names = await files.list(path).catch(() => undefined)
  if (!names) return undefined
  const manifest = await files.readFile(join(path, 'manifest.json')).catch(() => undefined)
  const python = names.includes(PYTHON_MAIN) ? await files.readFile(join(path, PYTHON_MAIN)).catch(() => []) : []
  return {
    files: names,
    manifest: manifest && Buffer.from(manifest).toString(),
    pythonMain: Buffer.from(python).toString(),
  }
}

/**
 * Builds the spec of a service folder from its manifest. All requested permissions are granted, because the node's operator placed the folder
 * there.
 * @throws {RpcError} P2P_SERVICE_LOAD_FAILED if the manifest is invalid or the site would expose server code
 */
export async function specOfFolder(files: Files, folder: string, kindDefault: ServiceKind): Promise<ServiceSpec> {
  const written = await readManifest(files, join(folder, 'manifest.json'))
  if (written.container) {
    const message = `${folder} describes a container, which cannot run from a local folder. Use p2p deploy`
    throw new RpcError('P2P_SERVICE_LOAD_FAILED', message, { path: folder })
  }
  const { files: names = [], pythonMain = '' } = (await contentsOf(files, folder)) ?? {}
  if (!written.exec && isPythonService(names, pythonMain)) {
    return specOf(folder, parseManifest({ ...written, pythonService: true }, join(folder, 'manifest.json')), 'process')
  }

  const page = await files.readFile(join(folder, SITE_PAGE)).catch(() => undefined)
  const main = page && (await files.readFile(join(folder, 'main.js')).catch(() => undefined))
  const isSite =
    page &&
    isPlainSite(written, await files.list(folder), Buffer.from(page).toString(), main && Buffer.from(main).toString())
  const code = isSite ? await findServerCode(await filesBelow(files, folder), Buffer.from(page).toString()) : []
  if (code.length > 0) {
    const message = `${folder} has both ${SITE_PAGE} and server code: ${serverCodeText(code)}. ${SITE_OR_PROGRAM}`
    throw new RpcError('P2P_SERVICE_LOAD_FAILED', message, { path: folder })
  }
  return specOf(folder, isSite ? { ...written, web: { files: '.' } } : written, kindDefault)
}

function specOf(folder: string, manifest: Manifest, kindDefault: ServiceKind): ServiceSpec {
  return {
    name: basename(folder),
    version: manifest.version ?? '',
    folder,
    kind: manifest.kind ?? (manifest.exec ? 'exec' : kindDefault),
    instances: manifest.instances ?? 1,
    manifest,
    permissions: requestedPermissions(manifest, folder),
    config: manifest.config ?? {},
    secrets: {},
  }
}

/**
 * Maximum number of directory entries to visit. This equals the maximum number of files in a static site. The limit also stops symbolic link
 * loops.
 */
const ENTRIES_MAX = 32_768

/** Lists a directory's files recursively, skipping hidden files and `node_modules`. */
async function filesBelow(files: Files, folder: string): Promise<ReadableFile[]> {
  const found: ReadableFile[] = []
  const paths = ['']
  for (const path of paths) {
    const absolute = join(folder, path)
    const names = await files.list(absolute).catch(() => undefined)
    const facts = names ? undefined : await files.facts(absolute).catch(() => undefined)
    const text = async (): Promise<string> => Buffer.from(await files.readFile(absolute).catch(() => [])).toString()
    if (facts) found.push({ path, sizeBytes: facts.sizeBytes, text })
    for (const name of names ?? []) {
      if (name.startsWith('.') || name === 'node_modules' || paths.length > ENTRIES_MAX) continue
      paths.push(path === '' ? name : `${path}/${name}`)
    }
  }
  return found
}
