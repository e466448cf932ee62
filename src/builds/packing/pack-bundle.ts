import { existsSync, readFileSync } from 'node:fs'
import { readFile, realpath } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { valid } from 'semver'
import { messageOf } from '../../base/errors.ts'
import { findJsonError, parseJsonText } from '../../base/json/json-text.ts'
import { decodeText } from '../../base/text/text-encoding.ts'
import { nearServiceName } from '../../base/services/service-name.ts'
import { MAIN_FILES } from '../../runtime/index.ts'
import {
  isWebAppManifest,
  isWholeSite,
  type Manifest,
  manifestNotes,
  parseManifest,
  programOf,
} from '../../service/index.ts'
import { UNVERSIONED } from '../../bundles/contract/artifact.ts'
import { type ContainerOptions, packContainer, withAssumedPort } from './pack-container.ts'
import { bundleError } from '../../bundles/archive/bundle-error.ts'
import type { BundleMethod } from '../../bundles/archive/bundle-manifest.ts'
import { checkInstalled, checkLocked } from './check-packages.ts'
import { type Detection, detectionNotes, detectService, procfileNotes, releaseNotes } from '../detect/detect-service.ts'
import { applyFrameworkFolders } from '../detect/framework-folders.ts'
import { procfileRelease } from '../detect/procfile.ts'
import { hasRouter, rewriteWarnings, withRouter } from '../detect/php-site.ts'
import type { KnownProgram } from '../detect/project.ts'
import { ignoredFiles, ignoredNotes } from './ignored-files.ts'
import { checkSubmodules, missingSubmodules, refuseLfsPointers } from './incomplete-checkout.ts'
import { PROJECT_FILES } from '../../bundles/archive/exclusions.ts'
import { dependenciesOf, readPackageJson, SDK_PACKAGE } from './installed-packages.ts'
import { nativePackages } from '../../bundles/archive/native-code.ts'
import { protectPrivateFiles, protectServedFolder } from './private-files.ts'
import { applyReserved, type ReservedFile } from './reserved-files.ts'
import { checkWritableFolders, markEmptyFolders } from './program-folders.ts'
import { completeSettings, detectCommand, type ProjectSettings, withSettings } from './project-settings.ts'
import { releaseFiles, releasePackages } from './release-files.ts'
import { onlyExcludes, type Selection, selectFiles, type SelectOptions } from './service-folder.ts'
import { addShared, usedPackages } from './source-imports.ts'
import { versionInSource } from './version-in-source.ts'
import { type PackedBundle, packFiles, type SegmentedBundleOptions } from '../../bundles/archive/write-bundle.ts'
export interface PackOptions extends SegmentedBundleOptions {
  /** Service name to use instead of the folder's own. */
  name?: string | undefined
  /**
   * Set for a service of `p2p.yaml`, whose bundle must be the same in every checkout of a commit. Files that git ignores are left out, unless
   * they are build output or dependencies, or "files" lists them.
   */
  project?: ProjectSettings | undefined
  /** Files and folders that the deploy names for other purposes. */
  reserved?: readonly ReservedFile[]
  /** Returns the release command that the deploy sets or keeps, or null if it removes the command. Without one, the manifest's applies. */
  releaseOf?: (service: string) => Promise<string | null | undefined>
  /** The service's methods, if known. Otherwise the first node that runs this version reports them. */
  methods?: readonly BundleMethod[]
  /**
   * Returns the names of the secrets that the service will have. If the start command was auto-detected, each secret is passed as an
   * environment variable.
   */
  secretsOf?: (service: string) => Promise<readonly string[]>
  /** Whether the service is already deployed as something other than a container. If so, a Dockerfile alone does not turn it into one. */
  staysProcess?: (service: string) => Promise<boolean>
  /** Provides the image of a container. Without it, a container cannot be packed. */
  imageOf?: ContainerOptions['imageOf']
  /** Packs a program in place of the usual selection of files, because a node has built its folder. */
  packBuilt?: (program: BuiltProgram) => Promise<PackedBundle>
  signal?: AbortSignal
}

export interface BuiltProgram {
  manifest: Manifest
  program: KnownProgram | undefined
  notes: string[]
  hasOwnManifest: boolean
}

/**
 * Packs a service's folder into a bundle. The output is reproducible: it contains no timestamps, owners or creation order. {@link selectFiles}
 * chooses the files, including the installed packages that the service needs. Runs no code, does not use the network, and uses memory
 * independent of file sizes.
 * @param output file to write, which must not exist; deleted if packing fails
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID, P2P_BUNDLE_DEPENDENCY, P2P_BUNDLE_TOO_LARGE, P2P_BUNDLE_ENTRY_FORBIDDEN; the message names
 * the file, the limit and the fix
 */
export async function packBundle(folder: string, output: string, options: PackOptions = {}): Promise<PackedBundle> {
  const real = await realpath(folder)
  const submodules = await missingSubmodules(real)
  // An empty folder would be reported as one that has nothing to run.
  if (submodules.includes('.')) await checkSubmodules(real, ['.'], undefined)
  const preferred = await readService(resolve(folder), options)
  const isRetained =
    preferred.detection.kind === 'dockerfile' && (await options.staysProcess?.(preferred.manifest.name as string))
  // If the folder can only run as a container, use the Dockerfile after all.
  const retained = isRetained
    ? await readService(resolve(folder), options, { container: false }).catch(() => undefined)
    : undefined
  const { manifest, detection, hasOwnManifest } =
    retained && retained.detection.kind !== 'described' ? retained : preferred
  const program = detection.kind === 'program' ? detection.program : undefined
  const isInProject = options.project !== undefined
  const hasCommand = options.project?.command !== undefined
  const notes = [
    ...(hasCommand && program ? [] : detectionNotes(folder, manifest.name as string, detection, isInProject)),
    ...(options.project ? [] : procfileNotes(folder, detection)),
    ...(hasCommand ? [] : releaseNotes(folder, manifest.release, isInProject)),
  ]
  if (detection !== preferred.detection) {
    notes.push(
      `Ignoring the Dockerfile, because ${manifest.name} is not deployed as a container. To switch, add "container": {} to manifest.json`,
    )
  }
  if (manifest.container)
    return packDescribedContainer(
      real,
      manifest,
      output,
      { ...options, isDetected: detection.kind === 'dockerfile' },
      notes,
    )
  notes.push(...(await addSecretVariables(manifest, options, program !== undefined)))
  notes.push(...applyFrameworkFolders(real, manifest, Boolean(options.project?.volumes.length)))
  const routed = manifest.exec && { ...manifest.exec, args: withRouter(manifest.exec, real) }
  if (routed && hasRouter(routed)) {
    manifest.exec = routed
    notes.push('Added a PHP router script that returns 404 for private files, such as dotfiles, logs and databases')
    notes.push(...rewriteWarnings(routed, real))
  }
  if (manifest.exec && options.packBuilt) return options.packBuilt({ manifest, program, notes, hasOwnManifest })
  const requested = program && (await options.releaseOf?.(manifest.name as string))
  const release = requested === null ? undefined : (requested ?? manifest.release)
  if (release !== undefined && program?.files && manifest['files'] === program.files) {
    manifest['files'] = [...new Set([...releaseFiles(real, release), ...program.files])]
    notes.push('Packing more than the build output, because the release command may need other files')
  }
  notes.push(...(await checkSubmodules(real, submodules, manifest['files'])))
  const { exec, web } = manifest
  const found = await ignoredFiles(
    real,
    [exec?.command, ...(exec?.args ?? []), release, web?.files].filter((text) => text !== undefined),
  )
  const ignored = { paths: found.paths, isLeftOut: isInProject }
  const selection =
    manifest.kind === 'exec'
      ? await programFiles(real, manifest, { program, release, ignored })
      : await serviceFiles(real, manifest, ignored)
  // Otherwise every edit of the file would restart every service.
  if (options.project) for (const name of PROJECT_FILES) selection.files.delete(name)
  notes.push(...ignoredNotes(found, selection.ignored))
  const reserved = applyReserved(real, selection, manifest, options.reserved ?? [])
  notes.push(
    ...protectServedFolder(real, selection, manifest, reserved),
    ...(await protectPrivateFiles(selection, manifest, { hasOwnManifest, reserved })),
    ...checkWritableFolders(manifest, selection),
    ...manifestNotes(manifest),
  )
  markEmptyFolders(real, manifest, selection)
  const { files, leftOut } = selection
  const isStatic =
    isWholeSite(manifest) || (manifest.web?.files !== undefined && !MAIN_FILES.some((name) => files.has(name)))
  const sorted = [...files.values()].sort((a, b) => (a.path < b.path ? -1 : 1))
  refuseLfsPointers(sorted)
  const metadata = {
    service: manifest.name as string,
    version: manifest.version as string,
    kind: manifest.kind as NonNullable<Manifest['kind']>,
    manifest,
    ...(options.methods && { methods: options.methods }),
  }
  const packed = await packFiles(sorted, metadata, output, options.signal, options)
  return {
    ...packed,
    leftOut: [...leftOut].sort(),
    contents: sorted,
    native: await nativePackages(sorted),
    runs: isStatic ? 'files' : program && 'detected',
    notes,
  }
}

/**
 * Packs an image that has no folder, as if it had been built from a Dockerfile without a manifest.
 * @param folder where the files are that the container mounts
 * @throws {DeployError} the same errors as {@link packBundle}
 */
export async function packImage(
  image: string,
  output: string,
  options: PackOptions,
  folder = '.',
): Promise<PackedBundle> {
  const name = options.name ?? nearServiceName(image.replace(/@.*/, '').replace(/^.*\//, '').replace(/:.*/, ''))
  if (name === undefined) throw invalid('no-name', image, 'cannot be turned into a service name. Use --name.')
  const { project } = options
  const plain = { name, version: UNVERSIONED, kind: 'container', container: { image }, permissions: { net: true } }
  const manifest = (project ? withSettings(plain, project) : plain) as Manifest
  if (project) completeSettings(Object.assign(manifest, { kind: 'container' }), project)
  return packDescribedContainer(await realpath(folder), manifest, output, { ...options, isDetected: true }, [])
}

/** Packs a program that is installed on the node, so that its bundle holds only the manifest. */
export async function packInstalled(
  output: string,
  options: PackOptions & { name: string; project: ProjectSettings },
): Promise<PackedBundle> {
  const { name: service, project } = options
  const manifest = withSettings({ name: service, version: UNVERSIONED, kind: 'exec' }, project) as Manifest
  completeSettings(manifest, project)
  const notes = await addSecretVariables(manifest, options, false)
  const metadata = { service, version: manifest.version as string, kind: 'exec', manifest } as const
  return { ...(await packFiles([], metadata, output, options.signal)), notes }
}

async function packDescribedContainer(
  folder: string,
  manifest: Manifest,
  output: string,
  options: PackOptions & { isDetected: boolean },
  notes: string[],
): Promise<PackedBundle> {
  const { imageOf, isDetected } = options
  if (!imageOf) throw invalid('container', basename(folder), 'is a container, which only p2p deploy can pack.')
  notes.push(...(await addSecretVariables(manifest, options, isDetected)))
  const packed = await packContainer(folder, manifest, output, {
    ...options,
    imageOf,
    isInProject: options.project !== undefined,
  })
  return { ...packed, runs: isDetected ? 'detected' : undefined, notes: [...notes, ...(packed.notes ?? [])] }
}

/** Reads the service's manifest and fills in the name, version and kind, plus the start command if it has to be detected. */
export async function readService(
  folder: string,
  options: Pick<PackOptions, 'name' | 'project'>,
  overrides: Record<string, unknown> = {},
): Promise<{ manifest: Manifest; detection: Detection; hasOwnManifest: boolean }> {
  const found = await readJsonFile(folder, 'manifest.json')
  const { project } = options
  const own = Object.assign(isWebAppManifest(found) ? {} : found, overrides)
  const raw = project ? withSettings(own, project) : own
  const packageJson = await readJsonFile(folder, 'package.json')
  const detection = (project && detectCommand(folder, raw, project)) ?? (await detectService(folder, raw))
  if (detection.kind === 'site') raw['web'] = { files: '.' }
  if (detection.kind === 'program') Object.assign(raw, programManifest(detection.program, raw))
  const release = detection.kind === 'program' && project?.command === undefined ? procfileRelease(folder) : undefined
  if (release !== undefined) raw['release'] ??= release
  if (detection.kind === 'dockerfile') Object.assign(raw, { container: {}, permissions: { net: true }, ...raw })
  if (raw['container'] === false) delete raw['container']
  const isContainer = raw['container'] !== undefined
  if (isContainer) raw['version'] ??= UNVERSIONED
  const isDetected = detection.kind !== 'described'
  const main = isDetected ? undefined : MAIN_FILES.find((name) => existsSync(join(folder, name)))
  const named = raw['version'] ?? packageJson['version'] ?? versionOf(folder, main)
  const version = typeof named === 'string' ? semanticVersion(named) : undefined
  if (version === undefined) {
    const place = 'version' in raw ? 'manifest.json' : 'version' in packageJson ? 'package.json' : main
    const sentence = `has an invalid version ${JSON.stringify(named)}: expected a string such as 1.4.2, 15.18 or 2.0.0-rc.1, in quotes.`
    throw invalid('version', place, sentence)
  }
  const name = raw['name'] ?? (isDetected ? nameOfFolder(folder) : basename(folder))
  const kind = raw['kind'] ?? (raw['exec'] !== undefined ? 'exec' : isContainer ? 'container' : 'process')
  const hasSdkCode = !isDetected && kind !== 'exec' && !isContainer
  const renamedFrom = originalName(raw, name, hasSdkCode, options)
  const manifest = {
    ...raw,
    name: options.name ?? name,
    version,
    kind,
    ...(renamedFrom !== undefined && { renamedFrom }),
  } as Manifest
  if (project) completeSettings(manifest, project)
  try {
    parseManifest(isContainer ? withAssumedPort(manifest) : manifest, project && options.name)
  } catch (error) {
    throw invalid('service-manifest', project ? undefined : 'manifest.json', `is invalid: ${messageOf(error)}.`, error)
  }
  return { manifest, detection, hasOwnManifest: own === found }
}

/**
 * Returns the manifest's `renamedFrom`. A name that comes from the folder is recorded only where it has an effect, so that checkouts in
 * different folders give the same bundle.
 */
function originalName(
  raw: Record<string, unknown>,
  name: unknown,
  hasSdkCode: boolean,
  options: Pick<PackOptions, 'name' | 'project'>,
): unknown {
  if (options.name === undefined) return undefined
  if (raw['name'] === undefined) {
    if (!hasSdkCode && (raw['secrets'] ?? raw['uses']) === undefined) return undefined
    if (options.project) return '.'
  }
  return options.name === name ? undefined : name
}

/** Completes the manifest of an auto-detected program with the detected command and files. */
function programManifest({ exec, files }: KnownProgram, raw: Record<string, unknown>): Record<string, unknown> {
  const { ports = { http: 0 }, permissions = { net: true }, web } = raw
  const port = Object.keys(ports as object)[0]
  return { exec: { ...exec }, ports, permissions, ...(files && { files }), ...raw, web: { port, ...(web as object) } }
}

/**
 * Passes each secret to an auto-detected program as an environment variable of the same name. A program with a manifest receives in this
 * way the secrets of `p2p.yaml` that its manifest does not mention.
 * @returns a note for the user that lists the variables
 */
export async function addSecretVariables(
  manifest: Manifest,
  { secretsOf, project }: PackOptions,
  isDetected: boolean,
): Promise<string[]> {
  if (!isDetected && !project) return []
  const all = new Set([...(manifest.secrets ?? []), ...((await secretsOf?.(manifest.name as string)) ?? [])])
  const isMentioned = (name: string): boolean =>
    manifest.secrets?.includes(name) === true ||
    ['}', '|url}'].some((end) => JSON.stringify(manifest).includes(`{secret:${name}${end}`))
  const names = [...all].filter((name) => /^[A-Za-z_]\w*$/.test(name) && (isDetected || !isMentioned(name))).sort()
  const program = programOf(manifest)
  if (!program || names.length === 0) return []
  const variables = Object.fromEntries(names.map((name) => [name, `{secret:${name}}`]))
  program.env = { ...program.env, ...variables }
  for (const name of names) delete manifest.env?.[name]
  return [`Environment variables from secrets: ${names.join(', ')}`]
}

/** Determines the version when the manifest does not specify one. Only SDK services are required to have a version. */
function versionOf(folder: string, main: string | undefined): string {
  if (main === undefined) return UNVERSIONED
  const version = versionInSource(readFileSync(join(folder, main), 'utf8'))
  if (version !== undefined) return version
  throw invalid(
    'version',
    main,
    'has no "version", and neither does manifest.json or package.json. Add a version such as 1.0.0.',
  )
}

/** Common names of build output folders. When such a folder is deployed, the service is named after the parent folder. */
const OUTPUT_FOLDERS = /^(_site|dist|build|out|output|public|www|html)$/

function nameOfFolder(folder: string): string {
  const name = basename(folder)
  const parent = basename(dirname(folder))
  return (OUTPUT_FOLDERS.test(name) && nearServiceName(parent)) || (nearServiceName(name) ?? name)
}

/** Pads a version to three numbers, since many programs use two: `15.18` becomes `15.18.0`. @returns undefined if the string is not a version */
function semanticVersion(text: string): string | undefined {
  const version = text.replace(/^(\d+)(\.\d+)?(?![\d.])/, (_, major: string, minor = '.0') => `${major}${minor}.0`)
  return valid(version) === version ? version : undefined
}

export async function readJsonFile(folder: string, name: string): Promise<Record<string, unknown>> {
  let bytes: Uint8Array
  try {
    bytes = await readFile(join(folder, name))
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return {}
    throw invalid('unreadable', name, `cannot be read: ${messageOf(error)}.`, error)
  }
  try {
    const text = decodeText(bytes)
    // Imprecise numbers are tolerated in package.json, because only other tools use the numbers in that file.
    const isExact = name === 'manifest.json' || findJsonError(text) !== undefined
    const value = isExact ? parseJsonText(text, name) : (JSON.parse(text) as unknown)
    if (typeof value === 'object' && value !== null && !Array.isArray(value)) return value as Record<string, unknown>
  } catch (error) {
    throw invalid('json', name, `is not valid JSON: ${messageOf(error)}.`, error)
  }
  throw invalid('json', name, 'must contain a JSON object.')
}

/** Selects the files of an `exec` program. Its packages are included unless "files" names what to pack; for a detected program, "." includes them. */
async function programFiles(
  folder: string,
  { files: listed }: Manifest,
  { program, release, ignored }: { program: KnownProgram | undefined; release: string | undefined } & SelectOptions,
): Promise<Selection> {
  const tools = program && release !== undefined ? releasePackages(folder, release) : []
  const required = [...dependenciesOf(readPackageJson(folder)), ...tools]
  const hasPackages = !listed || onlyExcludes(listed) || (program && Array.isArray(listed) && listed.includes('.'))
  // `p2p test` and `p2p dev` link P2P Core into node_modules. Include it only if the program depends on it.
  const provided = required.includes(SDK_PACKAGE) ? undefined : SDK_PACKAGE
  const options = { provided, copies: program?.copies, ignored }
  const selection = await selectFiles(folder, listed, hasPackages ? required : [], options)
  if (selection.packages.length > 0) selection.leftOut.delete('node_modules')
  return selection
}

/** Selects a service's files, its packages and any files it imports from outside its folder. */
async function serviceFiles(folder: string, manifest: Manifest, ignored: SelectOptions['ignored']): Promise<Selection> {
  const { files: site } = manifest.web ?? {}
  if (site !== undefined && !existsSync(join(folder, site))) {
    const sentence = 'is listed under "web" in manifest.json but does not exist. Build the site first.'
    throw invalid('no-site', site, sentence)
  }
  const main = isWholeSite(manifest) ? undefined : MAIN_FILES.find((name) => existsSync(join(folder, name)))
  if (main === undefined && site !== undefined) {
    return selectFiles(folder, manifest['files'] ?? (isWholeSite(manifest) ? undefined : [site]), [], { ignored })
  }
  const used = main === undefined ? new Map() : usedPackages(join(folder, main))
  const names = new Set([...dependenciesOf(readPackageJson(folder)), ...used.keys()])
  const selection = await selectFiles(folder, manifest['files'], names, { provided: SDK_PACKAGE, ignored })
  if (main === undefined || !selection.files.has(main)) {
    const sentence =
      'does not exist, and neither does main.js or index.html. To run another kind of program, set "exec" in manifest.json.'
    throw invalid('no-main', 'main.ts', sentence)
  }
  checkInstalled(folder, used)
  checkLocked(folder, selection.packages)
  addShared(folder, selection.files)
  selection.leftOut.delete('node_modules')
  return selection
}

function invalid(reason: string, entry: string | undefined, sentence: string, cause?: unknown): Error {
  const options = cause === undefined ? undefined : { cause }
  return bundleError('P2P_BUNDLE_FOLDER_INVALID', reason, entry, sentence, options)
}
