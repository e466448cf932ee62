import { existsSync } from 'node:fs'
import { realpath } from 'node:fs/promises'
import { basename, join, relative, resolve, sep } from 'node:path'
import { nearServiceName } from '../../base/services/service-name.ts'
import { MAIN_FILES } from '../../runtime/index.ts'
import { isWholeSite, type Manifest, manifestNotes, programOf, PYTHON_MAIN } from '../../service/index.ts'
import { UNVERSIONED } from '../../bundles/contract/artifact.ts'
import { type ContainerOptions, packContainer } from './pack-container.ts'
import { invalidFolder } from '../../bundles/archive/bundle-error.ts'
import type { BundleMethod } from '../../bundles/archive/bundle-manifest.ts'
import { checkInstalled, checkLocked } from './check-packages.ts'
import { checkCommandPaths, checkImports, checkRequirementPaths } from './check-reach.ts'
import { type Detection, detectionNotes, procfileNotes, releaseCommandNotes } from '../detect/detect-service.ts'
import { applyFrameworkFolders } from '../detect/framework-folders.ts'
import { hasRouter, rewriteWarnings, withRouter } from '../detect/php-site.ts'
import type { KnownProgram } from '../detect/project.ts'
import { ignoredFiles, ignoredNotes } from './ignored-files.ts'
import { checkSubmodules, missingSubmodules, refuseLfsPointers } from './incomplete-checkout.ts'
import { PROJECT_FILES } from '../../bundles/archive/exclusions.ts'
import { dependenciesOf, readPackageJson, SDK_PACKAGE } from './installed-packages.ts'
import { nativePackages } from '../../bundles/archive/native-code.ts'
import { leaveOutPrivateData, protectPrivateFiles, protectServedFolder } from './private-files.ts'
import { applyReserved, type ReservedFile } from './reserved-files.ts'
import { checkWritableFolders, markEmptyFolders } from './program-folders.ts'
import { completeSettings, type ProjectSettings, withSettings } from './project-settings.ts'
import { releaseCommandFiles, releaseCommandImports, releaseCommandPackages } from './release-command-files.ts'
import { onlyExcludes, type Selection, selectFiles, type SelectOptions } from './service-folder.ts'
import { addConfigs } from './packed-configs.ts'
import { addShared } from './shared-files.ts'
import { usedPackages } from './source-imports.ts'
import { type FolderService, type ReadOptions, readService } from './read-service.ts'
import { type PackedBundle, packFiles, type SegmentedBundleOptions } from '../../bundles/archive/write-bundle.ts'

export interface PackOptions extends ReadOptions, SegmentedBundleOptions {
  /** Files and folders that the deploy names for other purposes. */
  reserved?: readonly ReservedFile[]
  /** Returns the release command that the deploy sets or keeps, or null if it removes the command. Without one, the manifest's applies. */
  releaseCommandOf?: (service: string) => Promise<string | null | undefined>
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
  /** Set if the folder is a site that a node has built: its path in the service's folder. */
  outputFolder?: string
  /** The service's hosts, by which a site's links to itself are recognised. */
  hosts?: readonly string[] | undefined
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
  const realFolder = await realpath(folder)
  const submodules = await missingSubmodules(realFolder)
  // If the folder itself is a missing submodule, it is empty, and would be reported as one that has nothing to run.
  if (submodules.includes('.')) await checkSubmodules(realFolder, ['.'], undefined)

  const { service, notes } = await chooseService(folder, options)
  const { manifest, detection, hasOwnManifest } = service
  if (manifest.container) {
    const isDetected = detection.kind === 'dockerfile'
    return packDescribedContainer(realFolder, manifest, output, { ...options, isDetected }, notes)
  }

  // These steps change the manifest, and return notes for the user.
  const program = detectedProgram(detection)
  const hasVolumes = Boolean(options.project?.volumes.length)
  notes.push(...(await addSecretVariables(manifest, options, program !== undefined)))
  notes.push(...applyFrameworkFolders(realFolder, manifest, hasVolumes))
  notes.push(...addPhpRouter(realFolder, manifest))
  const hasBuiltFolder = manifest.exec !== undefined || manifest.pythonService
  if (hasBuiltFolder && options.packBuilt) return options.packBuilt({ manifest, program, notes, hasOwnManifest })

  const release = await releaseCommandOf(manifest, options)
  checkCommandPaths(realFolder, { release, command: options.project?.command })
  if (release !== undefined) notes.push(...addReleaseCommandFiles(realFolder, service, release))
  notes.push(...(await checkSubmodules(realFolder, submodules, manifest['files'])))

  const { selection, notes: selectionNotes } = await selectContents(realFolder, service, release, options)
  notes.push(...selectionNotes, ...manifestNotes(manifest))
  markEmptyFolders(realFolder, manifest, selection)

  const packed = await packSelection(service, selection, output, options)
  return { ...packed, notes }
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
  if (name === undefined) throw invalidFolder('no-name', image, 'cannot be turned into a service name. Use --name.')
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
  if (!imageOf) throw invalidFolder('container', basename(folder), 'is a container, which only p2p deploy can pack.')
  notes.push(...(await addSecretVariables(manifest, options, isDetected)))
  const packed = await packContainer(folder, manifest, output, {
    ...options,
    imageOf,
    isInProject: options.project !== undefined,
  })
  return { ...packed, runs: isDetected ? 'detected' : undefined, notes: [...notes, ...(packed.notes ?? [])] }
}

/**
 * Reads the folder's service. A Dockerfile is ignored if the service is already deployed without a container, and
 * another way to run the folder is detected.
 * @returns also the notes that tell the user how the folder will run
 */
async function chooseService(
  folder: string,
  options: PackOptions,
): Promise<{ service: FolderService; notes: string[] }> {
  const preferred = await readService(resolve(folder), options)
  const hasDockerfile = preferred.detection.kind === 'dockerfile'

  if (hasDockerfile && (await options.staysProcess?.(preferred.manifest.name as string))) {
    // If the folder can only run as a container, use the Dockerfile after all.
    const service = await readService(resolve(folder), options, { container: false }).catch(() => undefined)
    if (service && service.detection.kind !== 'described') {
      const note = `Ignoring the Dockerfile, because ${service.manifest.name} is not deployed as a container. To switch, add "container": {} to manifest.json`
      return { service, notes: [...serviceNotes(folder, service, options), note] }
    }
  }

  return { service: preferred, notes: serviceNotes(folder, preferred, options) }
}

/** Describes what was detected, except where `p2p.yaml` has decided it. */
function serviceNotes(folder: string, { manifest, detection }: FolderService, { project }: PackOptions): string[] {
  const isInProject = project !== undefined
  const hasCommand = project?.command !== undefined
  const isExplicitProgram = hasCommand && detection.kind === 'program'

  const notes: string[] = []
  if (!isExplicitProgram) notes.push(...detectionNotes(folder, manifest.name as string, detection, isInProject))
  if (!isInProject) notes.push(...procfileNotes(folder, detection))
  if (!hasCommand) notes.push(...releaseCommandNotes(folder, manifest.release, isInProject))
  return notes
}

/** Adds a router script to the manifest's command if it starts PHP's built-in server. @returns notes for the user */
function addPhpRouter(folder: string, manifest: Manifest): string[] {
  if (!manifest.exec) return []

  const routed = { ...manifest.exec, args: withRouter(manifest.exec, folder) }
  if (!hasRouter(routed)) return []

  manifest.exec = routed
  return [
    'Added a PHP router script that returns 404 for private files, such as dotfiles, logs and databases',
    ...rewriteWarnings(routed, folder),
  ]
}

/** Returns the release command that will run: the deploy's own, or else the manifest's. */
async function releaseCommandOf(manifest: Manifest, options: PackOptions): Promise<string | undefined> {
  const requested = await options.releaseCommandOf?.(manifest.name as string)
  const isRemoved = requested === null
  if (isRemoved) return undefined
  return requested ?? manifest.release
}

/** Extends the manifest's `files` for the release command, if detection chose that list. @returns notes for the user */
function addReleaseCommandFiles(folder: string, { manifest, detection }: FolderService, release: string): string[] {
  const detectedFiles = detectedProgram(detection)?.files
  if (!detectedFiles || manifest['files'] !== detectedFiles) return []

  manifest['files'] = [...new Set([...releaseCommandFiles(folder, release), ...detectedFiles])]
  return ['Packing more than the build output, because the release command may need other files']
}

function detectedProgram(detection: Detection): KnownProgram | undefined {
  return detection.kind === 'program' ? detection.program : undefined
}

/** Selects the files that the service needs, and then protects those that must not be deployed or served. */
async function selectContents(
  folder: string,
  { manifest, detection, hasOwnManifest }: FolderService,
  release: string | undefined,
  options: PackOptions,
): Promise<{ selection: Selection; notes: string[] }> {
  const { exec, web } = manifest
  const isInProject = options.project !== undefined
  const fileReferences = [exec?.command, ...(exec?.args ?? []), release, web?.files].filter(
    (text) => text !== undefined,
  )
  const gitIgnored = await ignoredFiles(folder, fileReferences)
  const ignored = { paths: gitIgnored.paths, isLeftOut: isInProject }

  const selection =
    manifest.kind === 'exec'
      ? await programFiles(folder, manifest, { program: detectedProgram(detection), release, ignored })
      : await serviceFiles(folder, manifest, { release, ignored, isAfterBuild: options.packBuilt !== undefined })
  if (isInProject) {
    // Otherwise every edit of the project's file would restart every service.
    for (const name of PROJECT_FILES) selection.files.delete(name)
  }
  const notes = [...ignoredNotes(gitIgnored, selection.ignored), ...(selection.notes ?? [])]

  const reserved = applyReserved(folder, selection, manifest, options.reserved ?? [])
  notes.push(...protectServedFolder(folder, selection, manifest, reserved))
  notes.push(...(await protectPrivateFiles(selection, manifest, { hasOwnManifest, reserved })))
  const origin = {
    isAfterBuild: options.packBuilt !== undefined,
    outputFolder: options.outputFolder,
    hosts: options.hosts,
  }
  notes.push(...(await leaveOutPrivateData(folder, selection, manifest, origin)))
  notes.push(...checkWritableFolders(manifest, selection))
  return { selection, notes }
}

/** Writes the selected files to `output`, sorted by path so that the bundle is reproducible. */
async function packSelection(
  service: FolderService,
  selection: Selection,
  output: string,
  options: PackOptions,
): Promise<PackedBundle> {
  const { manifest } = service
  const runs = runModeOf(service, selection)
  const sorted = [...selection.files.values()].sort((a, b) => (a.path < b.path ? -1 : 1))
  refuseLfsPointers(sorted)

  const metadata = {
    service: manifest.name as string,
    version: manifest.version as string,
    kind: manifest.kind as NonNullable<Manifest['kind']>,
    manifest,
    ...(options.methods && { methods: options.methods }),
  }
  const packed = await packFiles(sorted, metadata, output, options.signal, options)

  const leftOut = [...selection.leftOut].sort()
  const native = await nativePackages(sorted)
  return { ...packed, leftOut, contents: sorted, native, runs }
}

/** Returns `files` for a static site, `detected` for a detected program, and otherwise undefined. */
function runModeOf({ manifest, detection }: FolderService, { files }: Selection): PackedBundle['runs'] {
  const hasMainFile = MAIN_FILES.some((name) => files.has(name))
  const isStatic = isWholeSite(manifest) || (manifest.web?.files !== undefined && !hasMainFile)
  if (isStatic) return 'files'
  return detection.kind === 'program' ? 'detected' : undefined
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
    ['}', '|url}', '|key-id}'].some((end) => JSON.stringify(manifest).includes(`{secret:${name}${end}`))
  const names = [...all].filter((name) => /^[A-Za-z_]\w*$/.test(name) && (isDetected || !isMentioned(name))).sort()
  const program = programOf(manifest)
  if (!program || names.length === 0) return []
  const variables = Object.fromEntries(names.map((name) => [name, `{secret:${name}}`]))
  program.env = { ...program.env, ...variables }
  for (const name of names) delete manifest.env?.[name]
  return [`Environment variables from secrets: ${names.join(', ')}`]
}

/** Selects the files of an `exec` program. Its packages are included unless "files" names what to pack; for a detected program, "." includes them. */
async function programFiles(
  folder: string,
  { files: listed }: Manifest,
  { program, release, ignored }: { program: KnownProgram | undefined; release: string | undefined } & SelectOptions,
): Promise<Selection> {
  const tools = program && release !== undefined ? releaseCommandPackages(folder, release) : []
  const required = [...dependenciesOf(readPackageJson(folder)), ...tools]
  const hasPackages = !listed || onlyExcludes(listed) || (program && Array.isArray(listed) && listed.includes('.'))
  // `p2p test` and `p2p dev` link P2P Core into node_modules. Include it only if the program depends on it.
  const provided = required.includes(SDK_PACKAGE) ? undefined : SDK_PACKAGE
  const options = { provided, copies: program?.copies, ignored }
  const selection = await selectFiles(folder, listed, hasPackages ? required : [], options)
  if (selection.packages.length > 0) selection.leftOut.delete('node_modules')
  return selection
}

/** Selects a service's files, its packages and any files that it uses from outside its folder. */
async function serviceFiles(
  folder: string,
  manifest: Manifest,
  { release, ignored, isAfterBuild }: { release: string | undefined; isAfterBuild: boolean } & SelectOptions,
): Promise<Selection> {
  const isIn = (selection: Selection) => (file: string) =>
    selection.files.has(relative(folder, file).split(sep).join('/').normalize('NFC'))
  if (manifest.pythonService) {
    checkRequirementPaths(folder)
    const selection = await selectFiles(folder, manifest['files'], [], { ignored })
    checkImports(folder, PYTHON_MAIN, isIn(selection))
    return selection
  }

  const { files: site } = manifest.web ?? {}
  if (site !== undefined && !existsSync(join(folder, site))) {
    const sentence = 'is listed under "web" in manifest.json but does not exist. Build the site first.'
    throw invalidFolder('no-site', site, sentence)
  }
  const main = isWholeSite(manifest) ? undefined : MAIN_FILES.find((name) => existsSync(join(folder, name)))
  if (main === undefined && site !== undefined) {
    return selectFiles(folder, manifest['files'] ?? (isWholeSite(manifest) ? undefined : [site]), [], { ignored })
  }
  const used = new Map([
    ...(release === undefined ? [] : releaseCommandImports(folder, release)),
    ...(main === undefined ? [] : usedPackages(join(folder, main))),
  ])
  const ofRelease = release === undefined ? [] : releaseCommandPackages(folder, release)
  const names = new Set([...dependenciesOf(readPackageJson(folder)), ...used.keys(), ...ofRelease])
  const selection = await selectFiles(folder, manifest['files'], names, { provided: SDK_PACKAGE, ignored })
  if (main === undefined || !selection.files.has(main)) {
    const sentence =
      'does not exist, and neither does main.js or index.html. To run another kind of program, set "exec" in manifest.json.'
    throw invalidFolder('no-main', 'main.ts', sentence)
  }
  checkInstalled(folder, used, isAfterBuild)
  checkLocked(folder, selection.packages)
  checkImports(folder, main, isIn(selection))
  const shared = await addShared(folder, selection.files)
  addConfigs(folder, selection, shared.places)
  selection.notes = shared.notes
  selection.leftOut.delete('node_modules')
  return selection
}
