import { lstatSync } from 'node:fs'
import { realpath } from 'node:fs/promises'
import { join, posix, relative } from 'node:path'
import { utf8 } from '../../base/binary/bytes.ts'
import { isAtOrBelow } from '../../base/system/is-within.ts'
import { MAIN_FILES } from '../../runtime/index.ts'
import type { Manifest } from '../../service/index.ts'
import { unbuildableError } from '../../bundles/archive/bundle-error.ts'
import { checkSubmodules, missingSubmodules, refuseLfsPointers } from '../packing/incomplete-checkout.ts'
import { addSecretVariables, packBundle, type PackOptions } from '../packing/pack-bundle.ts'
import { readService, writtenManifest } from '../packing/read-service.ts'
import { fileOnDisk, generatedFile, type PackedFile } from '../../bundles/archive/packed-file.ts'
import type { ProjectSettings } from '../packing/project-settings.ts'
import { applyReserved } from '../packing/reserved-files.ts'
import { type PackedBundle, packFiles } from '../../bundles/archive/write-bundle.ts'
import { type BuildCommand, SOURCE_SETTINGS_PATH } from '../../bundles/contract/build.ts'
import { DOCKERFILES, hasPythonService, usesSdk } from '../detect/detect-service.ts'
import { commandTexts, has } from '../detect/project.ts'
import { unkeptFolderWarnings } from '../detect/unkept-folders.ts'
import { checkSource } from './check-source.ts'
import { buildCommands } from './commands.ts'
import { caWarnings, trustingCa } from './download-settings.ts'
import type { CommandSettings } from './toolchain.ts'
import { innerTarget } from './links.ts'
import { type BuildSourceFiles, findSource, siblingNotes, slashed } from './source-files.ts'
import { excludedPaths, type RepositorySelection, selectRepositoryFiles } from './select-repository-files.ts'
import type { RepositoryLayout } from './track-repository-reads.ts'
import { pinProblem, runtimePins, runtimesOf } from '../detect/runtime-pins.ts'
import { wantedNode } from './runtimes.ts'
import { readPackageJson } from '../packing/installed-packages.ts'
import { withWorkspaceParts, type WorkspaceSteps, workspaceSteps } from './workspace-source.ts'

/** Spring Boot needs more than the usual 30 s to start on a small or busy machine. */
const JAVA_START_MS = 120_000

/** What the build tool needs in order to restore the source, and to pack the output as the client would have. */
export interface SourceSettings {
  service: string
  version: string
  folder: string
  project: ProjectSettings
  secrets: readonly string[]
  release: string | null | undefined
  /** Paths in the service's folder that no site may serve. */
  reserved: string[]
  /** Targets by path, because a bundle cannot hold links. */
  links: Record<string, string>
  /** Set if the bundle has the rest of the repository too. */
  outer?: RepositoryLayout | undefined
  /** Set for a service in a JavaScript workspace. */
  steps?: WorkspaceSteps | undefined
}

interface SourceOptions extends PackOptions {
  name: string
  project: ProjectSettings
  /** Set if the rest of the repository is not the caller's to upload. */
  omitsRepository?: boolean | undefined
  /** The absolute paths that the project's services exclude with "files". */
  excluded?: readonly string[] | undefined
  /** The values of the service's variables, which may be paths into its workspace. */
  values?: readonly string[] | undefined
}

/**
 * Packs the source of a service that a node will build. What it runs is only known afterwards, so the manifest has a stand-in for its command.
 * The source of a container comes from `options.imageOf`.
 * @param own commands that replace the detected ones; false for none
 * @throws {DeployError} the errors of `packBundle`; those about the key `build` have that as their reason
 */
export async function packSource(
  folder: string,
  output: string,
  options: SourceOptions,
  own: CommandSettings,
): Promise<PackedBundle> {
  const { name: service } = options
  let { project } = options
  const absolute = await realpath(folder)
  if (await isContainer(absolute, options)) {
    const key = (['install', 'command'] as const).find((each) => own[each] !== undefined)
    if (key === undefined) return packBundle(folder, output, options)
    const fix = 'Remove it, or set "container: false" to build without the Dockerfile'
    throw unbuildableError(`build.${key}`, `does not apply to ${service}, which is a container. ${fix}`)
  }
  const { manifest } = await readService(absolute, { name: service, project: await standIn(absolute, project) })
  await addSecretVariables(manifest, options, true)
  Object.assign(manifest, await serviceMark(absolute, project))
  if (manifest.startTimeoutMs === undefined && runtimesOf(absolute).includes('java')) {
    manifest.startTimeoutMs = JAVA_START_MS
    project = { ...project, manifest: { ...project.manifest, startTimeoutMs: JAVA_START_MS } }
  }
  const source = await findSource(absolute)
  const { root } = source
  const notes = await checkSubmodules(root, await missingSubmodules(root), manifest['files'])
  const excluded = excludedPaths(manifest['files'], source.folder)
  const linkPaths: string[] = []
  const selection = { files: new Map<string, PackedFile>(), leftOut: new Set(source.leftOut), packages: [] }
  for (const path of source.paths.filter((each) => !excluded.some((top) => isAtOrBelow(each, top)))) {
    const stats = lstatSync(join(root, path))
    const name = path.normalize('NFC')
    if (stats.isFile()) selection.files.set(name, fileOnDisk(name, join(root, path), stats))
    else linkPaths.push(path)
  }
  const reserved = applyReserved(root, selection, manifest, options.reserved ?? [])

  const outside = await repositoryFilesOf(source, [...selection.files.values()], options, own)
  const { top, settings: { within = '' } = {} } = outside
  const links: SourceSettings['links'] = {}
  for (const path of linkPaths)
    links[path.normalize('NFC')] = innerTarget(top, posix.join(within, path)) ?? refuseLink(path, source.folder)

  const settings: SourceSettings = {
    service,
    version: manifest.version as string,
    folder: source.folder,
    project,
    secrets: (await options.secretsOf?.(service)) ?? [],
    release: await options.releaseCommandOf?.(service),
    reserved: reserved.map((path) => slashed(relative(absolute, join(root, path)))),
    links,
  }
  const release = [settings.release, manifest.release].find((each) => typeof each === 'string')
  const start = project.command ?? [manifest.exec?.command, ...(manifest.exec?.args ?? [])].join(' ')
  const detected = buildCommands(source, { ...own, start, release })
  const runs = { manifest, release: settings.release === null ? null : release, command: project.command }
  checkSource({ ...source, paths: [...selection.files.keys()] }, runs, own, detected.build)

  const chosen = (line: string | false | undefined, usual: BuildCommand[]): BuildCommand[] =>
    line === undefined ? usual : line === false ? [] : [{ line, folder: source.folder }]
  const commands = [
    ...detected.setup,
    ...chosen(own.install, detected.install),
    ...chosen(own.command, detected.build),
    ...detected.finish,
  ]
  const trusting = trustingCa(commands, source, own)
  const run = [
    ...commandTexts(absolute, manifest),
    start,
    release ?? '',
    JSON.stringify(manifest),
    ...(options.values ?? []),
  ]
  const repository = withWorkspaceParts(source, selection.files, outside, { build: buildTexts(own), run })
  settings.outer = repository.settings
  settings.steps = workspaceSteps(source, commands, trusting.length - commands.length, own)

  const scripts = detected.files.map(({ path, text }) => generatedFile(path.normalize('NFC'), utf8(text)))
  const files = [
    ...selection.files.values(),
    ...repository.files,
    ...scripts,
    generatedFile(SOURCE_SETTINGS_PATH, utf8(JSON.stringify(settings))),
  ]
  refuseLfsPointers(files.sort((a, b) => (a.path < b.path ? -1 : 1)))

  if (commands.length === 0) {
    // Plain PHP has "build" only in order to get an image.
    if (runtimesOf(absolute).includes('php')) return packBundle(folder, output, options)
    const files =
      'package.json, requirements.txt, pyproject.toml, Pipfile, composer.json, Gemfile, go.mod, pom.xml or build.gradle'
    throw unbuildableError(
      service,
      `has nothing to build: it has no ${files}. Add a Dockerfile, set "build" to a command, or remove it`,
    )
  }
  if (own.command === undefined && readPackageJson(absolute).scripts?.['heroku-postbuild'])
    notes.push('The script "heroku-postbuild" does not run. If the app needs it, set "build: npm run heroku-postbuild"')
  if (own.install === undefined) notes.push(...detected.notes)
  for (const runtime of runtimesOf(absolute)) {
    const problem = pinProblem(runtime, runtimePins(absolute, runtime))
    if (problem !== undefined) notes.push(`Warning: ${problem}`)
  }
  if (project.volumes.length === 0 && !manifest.exec?.volumes) {
    const paths = source.paths.map((path) => posix.relative(source.folder, path))
    notes.push(...unkeptFolderWarnings(absolute, paths))
  }
  const node = wantedNode([absolute, root])
  if (node) notes.push(`Using Node.js ${node.range}, because ${node.origin} asks for it`)
  notes.push(...siblingNotes(source), ...repository.notes, ...caWarnings(source, own))
  if (selection.leftOut.size > 0) {
    const names = [...selection.leftOut].slice(0, 8).join(', ')
    notes.push(`The build does not get ${names}, which may hold credentials. Use "env" and "build.secrets"`)
  }
  const metadata = { service, version: settings.version, kind: 'exec', manifest, isSource: true } as const
  const packed = await packFiles(files, metadata, output, options.signal, options)
  return { ...packed, notes, build: { folder: source.folder, commands: trusting } }
}

async function repositoryFilesOf(
  source: BuildSourceFiles,
  files: readonly PackedFile[],
  { omitsRepository, reserved = [], excluded = [] }: SourceOptions,
  own: CommandSettings,
): Promise<RepositorySelection> {
  if (omitsRepository) return { top: source.root, files: [], notes: [] }

  const ofVariables = reserved.filter(({ hasVariables }) => hasVariables).map(({ path }) => path)
  return selectRepositoryFiles(source, { own: files, texts: buildTexts(own), excluded: [...excluded, ...ofVariables] })
}

function buildTexts({ install, command, env = {} }: CommandSettings): string[] {
  return [install, command, ...Object.values(env)].filter((text) => typeof text === 'string')
}

/** @throws {DeployError} if nothing would be built */
async function isContainer(
  folder: string,
  { name, project }: { name: string; project: ProjectSettings },
): Promise<boolean> {
  const { container, kind, exec, web } = await writtenManifest(folder, project)
  if (container?.image !== undefined)
    throw unbuildableError('container.image', 'names an image that is already built. Remove it or "build"')
  if (container !== undefined) return Boolean(container)
  if (!DOCKERFILES.some((file) => has(folder, file))) return false
  // A TypeScript service, `exec` and `web.files` take precedence over a Dockerfile, and may not have been built yet.
  if (kind ?? exec ?? web?.files) return false
  return (await readService(folder, { name, project })).detection.kind === 'dockerfile'
}

/** Returns the field that tells a service from a program, since the stand-in makes both look like programs. */
async function serviceMark(folder: string, project: ProjectSettings): Promise<Manifest> {
  const { kind, exec } = await writtenManifest(folder, project)
  if ((project.command ?? exec) !== undefined) return {}
  if (hasPythonService(folder)) return { pythonService: true }
  return usesSdk(folder) || kind !== undefined ? { typeScriptService: true } : {}
}

/** Returns settings that ask for the same ports and permissions as the built service will, but need none of its files. */
async function standIn(folder: string, project: ProjectSettings): Promise<ProjectSettings> {
  const { kind, exec, web } = await writtenManifest(folder, project)
  const isDescribed = kind ?? exec ?? web?.files
  if (exec && project.command === undefined) return project
  const { files: _files, fallback: _fallback, ...rest } = web ?? {}
  const isDetected =
    project.command === undefined && !isDescribed && !has(folder, MAIN_FILES[0]) && !hasPythonService(folder)
  const manifest = { ...project.manifest, container: false, kind: 'exec', ...(web && { web: rest }) }
  return { ...project, manifest, command: 'false', listens: project.listens || isDetected }
}

function refuseLink(path: string, folder: string): never {
  const fix = `Replace it with what it points to, or exclude it with "files": ["!${posix.relative(folder, path)}"]`
  throw unbuildableError(path, `is a symbolic link that leaves the folder. ${fix}`)
}
