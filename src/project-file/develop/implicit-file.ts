/* Describes a folder without a `p2p.yaml` as a project, so that `p2p dev` runs both in the same way. */
import { existsSync, readdirSync } from 'node:fs'
import { basename, join, relative } from 'node:path'
import { usageError } from '../../base/errors.ts'
import { nearServiceName } from '../../base/services/service-name.ts'
import { hasPythonService } from '../../builds/detect/detect-service.ts'
import { nameInCode, readJsonFile } from '../../builds/packing/read-service.ts'
import { missingGrants, NO_PERMISSIONS } from '../../bundles/index.ts'
import { MAIN_FILES } from '../../runtime/index.ts'
import { isWebAppManifest, parseManifest, SITE_PAGE } from '../../service/index.ts'
import { type ParsedFile, parseProjectFile } from '../project/project-file.ts'
import type { ServiceKeys } from '../project/service-keys.ts'

const SERVICE_FILES = [...MAIN_FILES, 'manifest.json', SITE_PAGE]

/** Returns the folder itself if it is a service, or else its subfolders that are. */
export function serviceFolders(root: string): string[] {
  const isService = (path: string): boolean =>
    SERVICE_FILES.some((file) => existsSync(join(path, file))) || hasPythonService(path)
  if (isService(root)) return [root]

  return readdirSync(root, { withFileTypes: true })
    .filter((entry) => entry.isDirectory() && !entry.name.startsWith('.') && entry.name !== 'node_modules')
    .map(({ name }) => join(root, name))
    .filter(isService)
    .sort()
}

/** @throws {P2PError} if a manifest is invalid */
export async function implicitFile(root: string): Promise<ParsedFile> {
  const listed = await Promise.all(serviceFolders(root).map((folder) => serviceKeys(root, folder)))
  const services = Object.fromEntries(listed.map((keys) => [keys.name, keys]))
  const twin = listed.find((keys) => services[keys.name] !== keys)
  if (twin)
    throw usageError(`Two folders are named ${twin.name}. Give ${twin.path} another "name" in its manifest.json`)

  const file = parseProjectFile(JSON.stringify({ name: defaultName(root), services }), root)

  return { ...file, placeOf: ([, key = '']) => join(root, services[key]?.path ?? '') }
}

/** The service gets the names that `p2p deploy FOLDER` gives it and its secrets, and the permissions that it requests. */
async function serviceKeys(root: string, folder: string): Promise<ServiceKeys & { name: string }> {
  const json = await readJsonFile(folder, 'manifest.json')
  const {
    name,
    secrets = [],
    permissions,
  } = isWebAppManifest(json) ? {} : parseManifest(json, join(folder, 'manifest.json'))

  return {
    name: name ?? nameInCode(folder) ?? defaultName(folder),
    path: relative(root, folder) || '.',
    grant: missingGrants({ ...NO_PERMISSIONS, ...permissions }, NO_PERMISSIONS),
    secrets: Object.fromEntries(secrets.map((secret) => [secret, `/${secret}`])),
    // No file can give development other settings, so the command would migrate whichever database the manifest names.
    release: false,
  }
}

export function defaultName(folder: string): string {
  return nearServiceName(basename(folder)) ?? 'service'
}
