import {
  cpSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { dirname, join, posix } from 'node:path'
import { DeployError } from '../../base/errors.ts'
import { isAtOrBelow } from '../../base/system/is-within.ts'
import { type Manifest, PYTHON_PACKAGES } from '../../service/index.ts'
import { unbuildableError } from '../../bundles/archive/bundle-error.ts'
import { type BuiltProgram, packBundle, type PackOptions } from '../packing/pack-bundle.ts'
import { writtenManifest } from '../packing/read-service.ts'
import { fileOnDisk, type PackedFile } from '../../bundles/archive/packed-file.ts'
import { protectPrivateFiles } from '../packing/private-files.ts'
import { type PackedBundle, packFiles } from '../../bundles/archive/write-bundle.ts'
import { BUILT_LIST_NAME, type BuiltFile, type BundleOutput } from '../../bundles/contract/build.ts'
import { APP_SHELL, hasPythonService, usesSdk } from '../detect/detect-service.ts'
import { knownProgram } from '../detect/known-program.ts'
import { shellStartScript, siteFolder, startScriptName, startsPreview, startWords } from '../detect/node-apps.ts'
import { hasRouter } from '../detect/php-site.ts'
import { commandTexts, has, isRunnable, text } from '../detect/project.ts'
import { checkLimits, type LayerFileEntry, packLayers, STAMPS_NAME, TOOLS_FOLDER } from './layers.ts'
import { scriptRunner } from './javascript-commands.ts'
import { keepPackageManager } from './keep-package-manager.ts'
import { innerTarget } from './links.ts'
import type { SourceSettings } from './pack-source.ts'
import { workspaceOf } from './source-files.ts'
import { CACHE_FOLDERS } from './source-tree.ts'
import { checkSite } from './check-site.ts'
import { bundledNode } from './runtimes.ts'
import { BUNDLED_NODE } from '../contract/build.ts'

/**
 * Detects what a finished build runs, and packs it into a directory that then holds nothing else. A program gets layers. A static site and an
 * SDK service get an ordinary bundle.
 * @param root a real path
 * @returns notes for the user
 */
export async function packOutput(
  root: string,
  settings: SourceSettings,
  directory: string,
  isZstd = false,
): Promise<readonly string[]> {
  const { service: name, secrets, release } = settings
  const folder = join(root, settings.folder)
  const list = join(directory, BUILT_LIST_NAME)
  const earlier = existsSync(list) ? (JSON.parse(readFileSync(list, 'utf8')) as BuiltFile[]) : []
  const existing = earlier.flatMap(({ diffId, ...file }) => (diffId === undefined ? [] : { diffId, ...file }))
  const output = join(directory, 'bundle.new')
  for (const path of [list, output]) rmSync(path, { force: true })
  const options: PackOptions = {
    name,
    reserved: settings.reserved.map((path) => ({ path: join(folder, path) })),
    secretsOf: async () => secrets,
    releaseCommandOf: async () => release,
    packBuilt: (program) => packProgram(root, settings, program, { output, directory, existing, isZstd }),
  }
  const packed = await packDetected(folder, output, settings, options)
  const { digest, sizeBytes, manifest, notes = [] } = packed
  renameSync(output, join(directory, digest))
  const files: BuiltFile[] = [...(manifest.output?.layers ?? []), { digest, sizeBytes }]
  const kept = [STAMPS_NAME, ...files.map((file) => file.digest)]
  for (const old of readdirSync(directory)) if (!kept.includes(old)) rmSync(join(directory, old))
  writeFileSync(list, JSON.stringify(files))
  return notes
}

/** Adds what can only be detected in a built folder: its pages, and a start script that needs its packages' commands. */
async function packDetected(
  folder: string,
  output: string,
  settings: SourceSettings,
  options: PackOptions,
): Promise<PackedBundle> {
  const { service, project } = settings
  const { kind, exec, web } = await writtenManifest(folder, project)
  const program = knownProgram(folder)
  if ((project.command ?? kind ?? exec ?? web?.files) || isRunnable(program) || hasPythonService(folder))
    return packBundle(folder, output, { ...options, project })
  const script = program || usesSdk(folder) ? undefined : startScriptName(folder)
  const packScript = async (): Promise<PackedBundle> => {
    const started = { ...project, command: `npm run ${script}`, listens: true }
    const packed = await packBundle(folder, output, { ...options, project: started })
    const note = `${service} runs the script "${script}" of package.json in a shell (override with "command" in p2p.yaml)`
    return { ...packed, notes: [note, ...(packed.notes ?? [])] }
  }
  if (script !== undefined && shellStartScript(folder)) return packScript()
  const site = siteFolder(folder)
  if (site !== undefined) return packSite(folder, output, { ...settings, site, web }, options)
  return packBundle(folder, output, { ...options, project }).catch((error: unknown) => {
    if (!(error instanceof DeployError) || !/^(not-built|no-service)$/.test(String(error.details['reason'])))
      throw error
    if (script !== undefined && error.details['reason'] === 'no-service' && !startsPreview(folder)) return packScript()
    throw new Error(
      `the build has produced nothing to run, so correct it or set "command" or "web.files". ${causeAfterBuild(folder, error)}`,
    )
  })
}

/** Detection advises building the app, which the node has just done. */
function causeAfterBuild(folder: string, { message }: DeployError): string {
  const missing = startWords(folder).find((word) => /^[\w./][\w./-]*\.[cm]?js$/.test(word) && !has(folder, word))
  const cause = missing === undefined ? '' : ` Its start script needs ${missing}, which the build has not written.`
  return message.replace(/ Build it \(.*\) and deploy again\./, cause)
}

async function packSite(
  folder: string,
  output: string,
  { service, version, project, site, web }: SourceSettings & { site: string; web: Manifest['web'] },
  options: PackOptions,
): Promise<PackedBundle> {
  await checkSite(folder, site)
  const pages = join(folder, site)
  const isSinglePage = APP_SHELL.test(text(pages, 'index.html')) && !has(pages, '404.html')
  const served = { ...(isSinglePage && { fallback: 'index.html' }), ...web, files: '.' }
  const { files: listed, ...rest } = project.manifest
  const named = pathsBelow(site, listed)
  const manifest = { version, ...rest, ...(named.length > 0 && { files: ['.', ...named] }), web: served }
  const packed = await packBundle(pages, output, { ...options, outputFolder: site, project: { ...project, manifest } })
  const note = `${service} is a static site, because the build has written ${site}/index.html (override with "command" or "web.files" in p2p.yaml)`
  const fallback = served.fallback === undefined ? [] : [`Unknown paths get ${served.fallback}`]
  const script = startsPreview(folder) ? undefined : startScriptName(folder)
  const unused =
    script === undefined
      ? []
      : [`The script "${script}" does not run. If it starts a server, set "command: npm run ${script}"`]
  return { ...packed, notes: [note, ...unused, ...fallback, ...(packed.notes ?? [])] }
}

/** Returns the entries of `files` that name something in a subfolder, relative to that subfolder. */
function pathsBelow(subfolder: string, listed: unknown): string[] {
  const paths = Array.isArray(listed) ? listed.map((entry) => posix.relative(subfolder, String(entry))) : []
  return paths.filter((path) => path !== '' && !path.startsWith('..'))
}

async function packProgram(
  root: string,
  settings: SourceSettings,
  { manifest, program, notes, hasOwnManifest }: BuiltProgram,
  {
    output,
    directory,
    existing,
    isZstd,
  }: { output: string; directory: string; existing: BundleOutput['layers']; isZstd: boolean },
): Promise<PackedBundle> {
  const folder = join(root, settings.folder)
  for (const [to, from] of Object.entries(program?.copies ?? {}))
    if (has(folder, from)) cpSync(join(folder, from), join(folder, to), { recursive: true })
  const { exec } = manifest
  if (exec && has(folder, PYTHON_PACKAGES)) exec.env = { PYTHONPATH: `{folder}/${PYTHON_PACKAGES}`, ...exec.env }
  const node = bundledNode([folder, root])
  if (exec && node !== undefined) exec.env = { ...exec.env, [BUNDLED_NODE]: node }
  // A workspace may keep the command at its root, which is in the PATH.
  if (exec && !has(folder, exec.command)) exec.command = exec.command.replace(/^\.\/node_modules\/\.bin\//, '')
  const hasReleaseCommand = (settings.release ?? manifest.release) !== undefined
  // A release command may need more than the server does, and a Go program may open any file.
  const listed =
    (hasReleaseCommand || has(folder, 'go.mod')) && program?.files === manifest['files'] ? undefined : manifest['files']
  const manager = addPackageManager(root, settings, manifest, listed !== undefined && listed === program?.files)
  notes.push(...manager.notes)
  const select = (): LayerFileEntry[] =>
    entriesOf(root, settings.folder, Array.isArray(listed) ? listed.map(String) : [])
  let entries = select()
  if (exec && (hasRouter(exec) || manifest.web?.files !== undefined)) {
    const files = new Map<string, PackedFile>()
    for (const { path: inRoot, type } of entries) {
      const path = posix.relative(settings.folder, inRoot)
      const absolute = join(root, inRoot)
      if (type === 'file') files.set(path, fileOnDisk(path, absolute, lstatSync(absolute)))
    }
    const selection = { files, leftOut: new Set<string>(), packages: [] }
    notes.push(...(await protectPrivateFiles(selection, manifest, { hasOwnManifest, reserved: settings.reserved })))
    for (const generated of files.values().filter(({ absolute }) => absolute === undefined)) {
      mkdirSync(dirname(join(folder, generated.path)), { recursive: true })
      await writeFile(join(folder, generated.path), generated.content())
    }
    entries = select().filter(({ path }) => !selection.leftOut.has(posix.relative(settings.folder, path)))
  }
  const { layers, hasNativeCode } = await packLayers(root, entries, directory, existing, isZstd)
  const built = {
    layers,
    folder: settings.folder,
    ...((hasNativeCode || manager.needsPlatform) && { platform: `${process.platform}/${process.arch}` }),
  }
  const kind = manifest.pythonService ? 'process' : 'exec'
  const metadata = { service: settings.service, version: manifest.version as string, kind, manifest } as const
  return { ...(await packFiles([], { ...metadata, output: built }, output, undefined)), notes }
}

/** @param isStandalone whether only a framework's bundled server is packed, without the packages that scripts need */
function addPackageManager(
  root: string,
  settings: SourceSettings,
  manifest: Manifest,
  isStandalone: boolean,
): { needsPlatform?: boolean; notes: string[] } {
  const folder = join(root, settings.folder)
  const manager = scriptRunner(workspaceOf(folder) ?? folder)
  if (manager === 'npm' || !has(folder, 'package.json')) return { notes: [] }

  const commands = [...commandTexts(folder, manifest), settings.release].join('\n')
  const isCalled = new RegExp(`\\b${manager}x?\\b`).test(commands)
  if (isStandalone && !isCalled) return { notes: [] }

  const top = join(root, posix.relative(settings.outer?.within ?? '', ''))
  const kept = keepPackageManager(manager, folder, join(top, '../home'), root)
  const warning = `Warning: the build has no ${manager} that can be copied, so install it on each node that runs ${settings.service}`
  return { needsPlatform: isCalled && kept === 'native', notes: isCalled && kept === 'unavailable' ? [warning] : [] }
}

/** @param listed the manifest's `files`, which are relative to `folder` */
function entriesOf(root: string, folder: string, listed: readonly string[]): LayerFileEntry[] {
  const inRoot = (path: string): string => posix.join(folder, path).replace(/\/$/, '')
  const named = listed.filter((each) => !each.startsWith('!'))
  const missing = named.find((path) => !has(root, inRoot(path)))
  if (missing !== undefined) throw unbuildableError(missing, 'is listed in "files", but the build has not produced it')
  const tops =
    named.length === 0 || named.includes('.') ? [''] : [...[...named, '.p2p', 'package.json'].map(inRoot), TOOLS_FOLDER]
  const excluded = [...listed.flatMap((each) => (each.startsWith('!') ? each.slice(1) : [])), ...CACHE_FOLDERS].map(
    inRoot,
  )
  const entries: LayerFileEntry[] = []
  let bytes = 0
  const visit = (path: string): void => {
    if (excluded.includes(path) || /(^|\/)(\.git|node_modules\/\.cache)$/.test(path)) return
    if (!tops.some((top) => isAtOrBelow(path, top) || isAtOrBelow(top, path))) return
    const stats = lstatSync(join(root, path))
    if (stats.isDirectory()) {
      const names = readdirSync(join(root, path)).sort()
      if (names.length === 0 && path !== '') entries.push({ type: 'folder', path })
      for (const name of names) visit(path === '' ? name : `${path}/${name}`)
    } else if (stats.isSymbolicLink()) {
      const target = innerTarget(root, path)
      if (target !== undefined) entries.push({ type: 'link', path, target })
      // node-gyp leaves a link to the Python that it used.
      else if (!path.includes('/node_gyp_bins/'))
        throw unbuildableError(
          path,
          `is a symbolic link that leaves the folder, to ${readlinkSync(join(root, path))}. Make the build copy the file, or delete the link`,
        )
    } else if (stats.isFile()) {
      entries.push({ type: 'file', path, sizeBytes: stats.size, isExecutable: (stats.mode & 0o100) !== 0 })
      bytes += stats.size
    }
    checkLimits(entries.length, bytes)
  }
  visit('')
  return entries
}
