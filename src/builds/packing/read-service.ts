import { existsSync, readFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { valid } from 'semver'
import { systemCode } from '../../base/system/system-errors.ts'
import { messageOf } from '../../base/errors.ts'
import { findJsonError, parseJsonText } from '../../base/json/json-text.ts'
import { decodeUtf8 } from '../../base/text/text-encoding.ts'
import { nearServiceName } from '../../base/services/service-name.ts'
import { MAIN_FILES } from '../../runtime/index.ts'
import { isWebAppManifest, type Manifest, parseManifest, PYTHON_MAIN } from '../../service/index.ts'
import { UNVERSIONED } from '../../bundles/contract/artifact.ts'
import { type Detection, detectService, DOCKERFILES, hasPythonService } from '../detect/detect-service.ts'
import { procfileReleaseCommand } from '../detect/procfile.ts'
import { type KnownProgram, text as textOf } from '../detect/project.ts'
import { invalidFolder } from '../../bundles/archive/bundle-error.ts'
import { withAssumedPort } from './pack-container.ts'
import { completeSettings, detectCommand, type ProjectSettings, withSettings } from './project-settings.ts'
import { nameInSource, versionInPython, versionInSource } from './version-in-source.ts'

export interface ReadOptions {
  /** Service name to use instead of the folder's own. */
  name?: string | undefined
  /**
   * Set for a service of `p2p.yaml`, whose bundle must be the same in every checkout of a commit. Files that git
   * ignores are left out, unless they are build output or dependencies, or "files" lists them.
   */
  project?: ProjectSettings | undefined
}

/** The service that a folder contains. */
export interface FolderService {
  manifest: Manifest
  detection: Detection
  /** False if the folder's `manifest.json` is a web app manifest, which is meant for browsers. */
  hasOwnManifest: boolean
}

const VERSION_CHARACTERS_MAX = 64

/** A manifest that has not been validated yet. */
type RawManifest = Record<string, unknown>

/**
 * Reads the service's manifest and fills in the name, version and kind, plus the start command if it has to be
 * detected.
 */
export async function readService(
  folder: string,
  options: ReadOptions,
  overrides: RawManifest = {},
): Promise<FolderService> {
  const { project } = options
  const manifestJson = await readJsonFile(folder, 'manifest.json')
  const hasOwnManifest = !isWebAppManifest(manifestJson)
  const own = Object.assign(hasOwnManifest ? manifestJson : {}, overrides)
  const raw = project ? withSettings(own, project) : own
  // An image need not use the package.json beside its Dockerfile.
  const mayBeImage = raw['container'] ?? DOCKERFILES.some((file) => existsSync(join(folder, file)))
  const packageJson = await readJsonFile(folder, 'package.json').catch((error: unknown) => {
    if (mayBeImage) return {}
    throw error
  })

  const fromCommand = project && detectCommand(folder, raw, project)
  const detection = fromCommand ?? (await detectService(folder, raw))
  applyDetection(folder, raw, detection, project)

  // `"container": false` only tells detection to ignore the Dockerfile.
  if (raw['container'] === false) delete raw['container']
  const isContainer = raw['container'] !== undefined
  if (isContainer) raw['version'] ??= UNVERSIONED

  const isDetected = detection.kind !== 'described'
  const runsOwnCode = !isDetected && !isContainer && raw['exec'] === undefined
  if (runsOwnCode && hasPythonService(folder)) raw['pythonService'] = true

  const version = resolveVersion(folder, raw, packageJson, isDetected)
  const { name, renamedFrom } = resolveName(folder, raw, isDetected, options)
  const manifest = { ...raw, name, version, kind: kindOf(raw) } as Manifest
  if (renamedFrom !== undefined) manifest.renamedFrom = renamedFrom as string
  if (project) completeSettings(manifest, project)

  validateManifest(manifest, isContainer, options)
  return { manifest, detection, hasOwnManifest }
}

/** Adds the fields to `raw` that run what was detected. */
function applyDetection(
  folder: string,
  raw: RawManifest,
  detection: Detection,
  project: ProjectSettings | undefined,
): void {
  if (detection.kind === 'site') {
    raw['web'] = { files: '.' }
  } else if (detection.kind === 'dockerfile') {
    const defaults = { container: {}, permissions: { net: true } }
    Object.assign(raw, { ...defaults, ...raw })
  } else if (detection.kind === 'program') {
    Object.assign(raw, programManifest(detection.program, raw))

    const release = project?.command === undefined ? procfileReleaseCommand(folder) : undefined
    if (release !== undefined) raw['release'] ??= release
  }
}

/**
 * Takes the version from the manifest, or else from package.json, or else from the code in the main file. An app's
 * package.json is written for other tools, so a version there that we cannot use is no error.
 */
function resolveVersion(
  folder: string,
  raw: RawManifest,
  packageJson: Record<string, unknown>,
  isDetected: boolean,
): string {
  const mainFiles = raw['pythonService'] ? [PYTHON_MAIN] : MAIN_FILES
  const main = isDetected ? undefined : mainFiles.find((name) => existsSync(join(folder, name)))
  const written = raw['version'] ?? packageJson['version'] ?? versionOf(folder, main)
  const version = typeof written === 'string' ? semanticVersion(written) : undefined
  if (version !== undefined) return version

  const isApp = main === undefined || raw['exec'] !== undefined
  if (isApp && raw['version'] === undefined) return UNVERSIONED

  const sentence = `has an invalid version ${JSON.stringify(written)}: expected a string such as 1.4.2, 15.18 or 2.0.0-rc.1, in quotes.`
  if ('version' in raw) throw invalidFolder('version', 'manifest.json', sentence)
  if ('version' in packageJson) throw invalidFolder('version', 'package.json', sentence)
  throw invalidFolder('version', main, sentence)
}

/** Takes the name from the options, or else from the manifest, or else from the code, or else from the folder. */
function resolveName(
  folder: string,
  raw: RawManifest,
  isDetected: boolean,
  options: ReadOptions,
): { name: unknown; renamedFrom: unknown } {
  const folderName = isDetected ? nameOfFolder(folder) : basename(folder)
  const hasSdkCode = !isDetected && kindOf(raw) !== 'exec' && raw['container'] === undefined
  const ownName =
    raw['name'] ?? (hasSdkCode && options.name === undefined ? nameInCode(folder) : undefined) ?? folderName
  return { name: options.name ?? ownName, renamedFrom: originalName(raw, ownName, hasSdkCode, options) }
}

/** @returns undefined unless a TypeScript service's main file has its name as a string literal */
export function nameInCode(folder: string): string | undefined {
  return MAIN_FILES.map((main) => nameInSource(textOf(folder, main))).find((name) => name !== undefined)
}

function kindOf(raw: RawManifest): unknown {
  return raw['kind'] ?? defaultKindOf(raw)
}

function defaultKindOf(raw: RawManifest): Manifest['kind'] {
  if (raw['exec'] !== undefined) return 'exec'
  if (raw['container'] !== undefined) return 'container'
  return 'process'
}

/** The settings of a project's service come from `p2p.yaml`, so its error does not name manifest.json. */
function validateManifest(manifest: Manifest, isContainer: boolean, { name, project }: ReadOptions): void {
  try {
    parseManifest(isContainer ? withAssumedPort(manifest) : manifest, project && name)
  } catch (error) {
    throw invalidFolder(
      'service-manifest',
      project ? undefined : 'manifest.json',
      `is invalid: ${messageOf(error)}.`,
      error,
    )
  }
}

/**
 * Returns the manifest's `renamedFrom`. A name that comes from the folder is recorded only where it has an effect, so
 * that checkouts in different folders give the same bundle.
 */
function originalName(raw: RawManifest, name: unknown, hasSdkCode: boolean, options: ReadOptions): unknown {
  if (options.name === undefined) return undefined
  if (raw['name'] === undefined) {
    if (!hasSdkCode && (raw['secrets'] ?? raw['uses']) === undefined) return undefined
    if (options.project) return '.'
  }
  return options.name === name ? undefined : name
}

/** Completes the manifest of an auto-detected program with the detected command and files. */
function programManifest({ exec, files }: KnownProgram, raw: RawManifest): RawManifest {
  const { ports = { http: 0 }, permissions = { net: true }, web } = raw
  const port = Object.keys(ports as object)[0]
  return { exec: { ...exec }, ports, permissions, ...(files && { files }), ...raw, web: { port, ...(web as object) } }
}

/** Determines the version when neither the manifest nor package.json specifies one. */
function versionOf(folder: string, main: string | undefined): string {
  if (main === undefined) return UNVERSIONED
  const source = readFileSync(join(folder, main), 'utf8')
  return main === PYTHON_MAIN ? versionInPython(source) : (versionInSource(source) ?? UNVERSIONED)
}

/**
 * Common names of build output folders. When such a folder is deployed, the service is named after the parent folder.
 */
const OUTPUT_FOLDERS = /^(_site|dist|build|out|output|public|www|html)$/

function nameOfFolder(folder: string): string {
  const name = basename(folder)
  const parent = basename(dirname(folder))
  return (OUTPUT_FOLDERS.test(name) && nearServiceName(parent)) || (nearServiceName(name) ?? name)
}

/**
 * Pads a version to three numbers, since many programs use two: `15.18` becomes `15.18.0`.
 * @returns undefined if the string is not a version
 */
function semanticVersion(text: string): string | undefined {
  const version = text.replace(/^(\d+)(\.\d+)?(?![\d.])/, (_, major: string, minor = '.0') => `${major}${minor}.0`)
  return valid(version) === version && version.length <= VERSION_CHARACTERS_MAX ? version : undefined
}

/** Returns the folder's manifest with the keys of `p2p.yaml`, before anything is detected or validated. */
export async function writtenManifest(folder: string, project: ProjectSettings): Promise<Manifest> {
  const found = await readJsonFile(folder, 'manifest.json')
  return { ...(isWebAppManifest(found) ? {} : found), ...project.manifest } as Manifest
}

/** Reads a file that must contain a JSON object. A missing file counts as an empty object. */
export async function readJsonFile(folder: string, name: string): Promise<Record<string, unknown>> {
  let bytes: Uint8Array
  try {
    bytes = await readFile(join(folder, name))
  } catch (error) {
    if (systemCode(error) === 'ENOENT') return {}
    throw invalidFolder('unreadable', name, `cannot be read: ${messageOf(error)}.`, error)
  }
  try {
    const text = decodeUtf8(bytes)
    // Imprecise numbers are tolerated in package.json, because only other tools use the numbers in that file.
    const isExact = name === 'manifest.json' || findJsonError(text) !== undefined
    const value = isExact ? parseJsonText(text, name) : (JSON.parse(text) as unknown)
    if (typeof value === 'object' && value !== null && !Array.isArray(value)) return value as Record<string, unknown>
  } catch (error) {
    throw invalidFolder('json', name, `is not valid JSON: ${messageOf(error)}.`, error)
  }
  throw invalidFolder('json', name, 'must contain a JSON object.')
}
