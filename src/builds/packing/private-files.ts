import { basename, posix } from 'node:path'
import { isCredentialName } from '../../base/secrets/credential-name.ts'
import { isAtOrBelow } from '../../base/system/is-within.ts'
import {
  credentialIn,
  findPrivateData,
  findServerCode,
  isBuildFolder,
  type Manifest,
  publishingLine,
} from '../../service/index.ts'
import { documentRootIn, hasRouter, phpRouter } from '../detect/php-site.ts'
import { commandTexts } from '../detect/project.ts'
import { wordsOf } from './ignored-files.ts'
import { readable } from '../../bundles/archive/packed-file.ts'
import { leaveOut } from './reserved-files.ts'
import type { Selection } from './service-folder.ts'

const WARNINGS_MAX = 8

/** Every bundle has these files, if its folder does. */
const DESCRIPTION = /^(manifest|package)\.json$/

interface SiteOrigin {
  /** Whether a node has just built the service. */
  isAfterBuild: boolean
  /** Set if the packed folder is a build's output: its path in the service's folder. */
  outputFolder: string | undefined
  hosts: readonly string[] | undefined
}

interface PrivateFileOptions {
  /** False if manifest.json is a web app manifest, which browsers need. */
  hasOwnManifest: boolean
  /** Paths in the bundle that the deploy names for other purposes. */
  reserved?: readonly string[]
  /** Replaces the advice for a file with credentials, if the user has no manifest.json to edit. */
  credentialFix?: string | undefined
}

/**
 * Keeps reserved paths out of a site. They are removed from the selection unless the generated PHP router hides them.
 * @returns notes, without final full stops
 */
export function protectServedFolder(
  folder: string,
  selection: Selection,
  manifest: Manifest,
  reserved: readonly string[],
): string[] {
  const { exec, web } = manifest
  const commands = commandTexts(folder, manifest)
  const php = documentRootIn(commands)
  const servesAll = commands.some((text) => /\s-m\s*http\.server\b/.test(text))
  const root = web?.files === undefined ? (php ?? (servesAll ? '' : undefined)) : posix.join(web.files, '.')
  if (root === undefined) return []
  const top = root.replace(/^\.\/?$|\/$/, '')
  const served = reserved.filter((path) => path !== top && isAtOrBelow(path, top))
  if (exec && hasRouter(exec)) {
    const names = served.slice(0, WARNINGS_MAX).join(', ')
    return names === ''
      ? []
      : [`Not served, because the deploy uses them otherwise: ${names}. To serve one, list it in "files"`]
  }
  const needed = wordsOf(commands)
  for (const path of served) if (!needed.some((word) => isAtOrBelow(word, path))) leaveOut(selection, path)
  if (php === undefined) return []
  return [
    `Warning: PHP's web server runs without the router that hides private files and detects HTTPS, so it may serve every file in ${top || 'the folder'}. To get that router, put "php -S" into the command itself, without a router script`,
  ]
}

/** Returns the folder that a static site serves, with a final slash. It is empty if that is the whole bundle. */
function sitePrefixOf({ web }: Manifest): string | undefined {
  return web?.files === undefined ? undefined : posix.join(web.files, '/').replace(/^\.\/$/, '')
}

/**
 * Removes from a static site the dumps, data, server code and settings that are not part of it.
 * @returns warnings that name them and the files that a guess has kept, without final full stops
 */
export async function leaveOutPrivateData(
  folder: string,
  { files }: Selection,
  manifest: Manifest,
  { isAfterBuild, outputFolder, hosts }: SiteOrigin,
): Promise<string[]> {
  const prefix = sitePrefixOf(manifest)
  if (prefix === undefined) return []

  const listed = Array.isArray(manifest['files']) ? manifest['files'].map(String) : []
  const isOutput = outputFolder !== undefined || (isAfterBuild && prefix !== '')
  const isBuilt = isOutput || isBuildFolder(basename(prefix || folder))
  const own = [...files.values()].filter(({ path }) => !/(^|\/)node_modules\//.test(path))
  const { hidden, guessed } = await findPrivateData(own.map(readable), { prefix, listed, isBuilt, hosts })
  for (const path of hidden) files.delete(path)

  // The user writes paths from the service's folder. Without "files", a site in a subfolder is packed alone.
  const asWritten = (path: string): string => (outputFolder ? posix.join(outputFolder, path) : path)
  const isPackedAlone = prefix !== '' && files.keys().every((path) => path.startsWith(prefix) || DESCRIPTION.test(path))
  const current = listed.length === 0 && isPackedAlone ? [prefix.slice(0, -1)] : listed
  const line = publishingLine(current.map(asWritten))

  const warnings: string[] = []
  if (hidden.length > 0) {
    warnings.push(
      `Warning: left out of the site, because these files may be private and no page clearly offers them: ${hidden.map(asWritten).join(', ')}. To publish a file or a subfolder, name it, as in ${line} in manifest.json`,
    )
  }
  if (guessed.length > 0) {
    warnings.push(
      `Warning: anyone can download these files, because a page or script may compute their paths: ${guessed.map(asWritten).join(', ')}. To leave one out, set ${line.replace(/"PATH"]$/, '"!PATH"]')} in manifest.json`,
    )
  }
  return warnings
}

/**
 * Prevents private files from being served. Credentials in a static site are removed from the selection. A program may need its credentials,
 * so they are packed, with a warning unless "files" lists them. A PHP site gets a router that does not serve them.
 * @returns warnings, without final full stops
 */
export async function protectPrivateFiles(
  { files, leftOut }: Selection,
  manifest: Manifest,
  { hasOwnManifest, reserved = [], credentialFix }: PrivateFileOptions,
): Promise<string[]> {
  const site = sitePrefixOf(manifest)
  const named = Array.isArray(manifest['files']) ? manifest['files'].map((path) => posix.normalize(String(path))) : []
  const own = [...files.values()]
    .filter(({ path }) => !/(^|\/)(node_modules|vendor|site-packages)\//.test(path))
    .map(readable)
  const credentials: string[] = []
  const warnings: string[] = []
  const folders = new Map<string, boolean>()
  const hasCredentialName = (path: string): boolean => {
    const slash = path.lastIndexOf('/')
    if (slash < 0) return isCredentialName(path)
    const folder = path.slice(0, slash)
    if (!folders.has(folder)) folders.set(folder, hasCredentialName(folder))
    return folders.get(folder) || isCredentialName(path.slice(slash + 1))
  }
  for (const file of own) {
    const { path } = file
    const kind = hasCredentialName(path) ? 'credentials' : await credentialIn(file)
    if (kind === undefined) continue
    credentials.push(path)
    if (named.includes(path)) continue
    if (site !== undefined && path.startsWith(site)) {
      files.delete(path)
      leftOut.add(path)
    } else {
      warnings.push(
        `Warning: ${path} appears to contain ${kind} and will be copied to every node that runs the service. ${credentialFix ?? `Use --secret and exclude it with "files": ["!${path}"] in manifest.json, or list it in "files" to confirm`}`,
      )
    }
  }
  if (warnings.length > WARNINGS_MAX) {
    warnings.splice(
      WARNINGS_MAX,
      Infinity,
      `Warning: ${warnings.length - WARNINGS_MAX} more files appear to contain credentials`,
    )
  }
  if (manifest.exec && hasRouter(manifest.exec)) {
    const code = (await findServerCode(own, '')).filter(({ path }) => !/\.php$/i.test(path)).map(({ path }) => path)
    const router = phpRouter([...credentials, ...code, ...reserved, ...(hasOwnManifest ? ['manifest.json'] : [])])
    files.set(router.path, router)
  }
  return warnings
}
