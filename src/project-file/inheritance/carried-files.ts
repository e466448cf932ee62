/* Reads the files that carry settings into a variant of a project: env files, mounted files, and the `.env` that an app loads by itself. */
import { existsSync } from 'node:fs'
import { readdir, readFile, stat } from 'node:fs/promises'
import { basename, join, relative, resolve, sep } from 'node:path'
import { tryOr } from '../../base/try-or.ts'
import { decodeLoosely } from '../../base/text/text-encoding.ts'
import { isCredentialName } from '../../base/secrets/credential-name.ts'
import { isWithin } from '../../base/system/is-within.ts'
import { ENV_FILE_BYTES_MAX, envValuesIn } from '../../base/text/env-file.ts'
import { contextRules } from '../../builds/packing/build-context.ts'
import { copiesPath, copySources, privateContextFiles } from '../../builds/packing/copied-files.ts'
import { git, isInCheckout } from '../../builds/packing/git.ts'
import type { CliContext } from '../../client/context.ts'
import { isWithinRoot } from '../../client/within-root.ts'
import { DataFile } from '../../config/index.ts'
import { credentialIn } from '../../service/index.ts'
import { type ProductionAccess, accessInSettings, accessInValue, type KnownHosts } from './production-access.ts'

/** The files that frameworks load by themselves in production. */
const LOADED_FILES = ['.env', '.env.local', '.env.production', '.env.production.local', '.env.prod', '.env.prod.local']
const SETTINGS_BYTES_MAX = 64 * 1_024
const MOUNTED_FILES_MAX = 64
const SETTINGS_FILE =
  /^(?!(docker-)?compose|p2p\.|package|.*lock).*\.(ya?ml|json|toml|ini|conf|cfg|cnf|properties|env)$/i
const EXAMPLE_FILE = /\.(example|sample|template|dist)$/i
/** In these files, a line such as `password = read()` is not a setting, so only their URLs are searched. */
const CODE_FILE = /\.([cm]?[jt]sx?|py|rb|php|go|java|sh|sql|lua|html?|css|md)$/i
/** A link in a page leads a reader to production, and does nothing there. */
const PAGE_FILE = /\.(html?|css|md)$/i
const URL_IN_CODE = /[a-z][\w+.:-]{0,40}:\/\/[^\s"'`?]+/gi
/** As in `token=$arg_token`. A dollar sign inside a password is no reference. */
const VARIABLE_REFERENCE = /(?<![\w$])\$([A-Za-z_]\w*)/g
const COMMENT = /^\s*(#|;|\/\/|--)/
export const SETTING_LINE = /^\s*(?:export\s+)?["']?([\w.-]+)["']?\s*(?:=|:\s)\s*["']?(.*?)["']?[,;]?$/

/** @returns undefined unless the path is a small file that the caller may read. Whoever needs the file reports that it is missing */
export async function textOf(
  cli: CliContext,
  path: string,
  bytesMax = ENV_FILE_BYTES_MAX,
): Promise<string | undefined> {
  const absolute = resolve(cli.workingDirectory, path)
  const facts = await stat(absolute).catch(() => undefined)
  if (!facts?.isFile() || facts.size > bytesMax || !isWithinRoot(cli, absolute)) return undefined

  // Without its zero bytes, ASCII text that was saved as UTF-16 with no byte order mark can be searched too.
  const text = await readFile(absolute).then(decodeLoosely, () => undefined)
  return text?.replaceAll('\0', '')
}

/** Reads an env file as leniently as apps do. */
export async function variablesIn(cli: CliContext, path: string): Promise<Record<string, string>> {
  return envValuesIn((await textOf(cli, path)) ?? '')
}

/** Whether a file holds credentials as a whole, as a private key or an env file does. */
export async function isCredentialFile(cli: CliContext, path: string): Promise<boolean> {
  const text = await textOf(cli, path)
  if (text === undefined || EXAMPLE_FILE.test(path)) return false

  const file = { path: basename(path), sizeBytes: text.length, text: async () => text }
  return isCredentialName(file.path) || (await credentialIn(file)) !== undefined
}

/** Searches a mounted file, or the files of settings at the top of a mounted folder. */
export async function accessInMount(cli: CliContext, path: string, hosts: KnownHosts): Promise<ProductionAccess[]> {
  if (await isCredentialFile(cli, path)) return [{ kind: 'credential', text: path, part: path }]

  // Files with the names of credentials are left out of a mounted folder.
  const names = await readdir(path).catch(() => undefined)
  const inner = names?.filter((name) => SETTINGS_FILE.test(name) && !isCredentialName(name))
  const files = inner?.slice(0, MOUNTED_FILES_MAX).map((name) => join(path, name)) ?? [path]
  const texts = await Promise.all(files.map((file) => textOf(cli, file, SETTINGS_BYTES_MAX)))
  return files.flatMap((file, index) => accessInText(file, texts[index] ?? '', hosts))
}

/** @param file its name, which decides the format */
export function accessInText(file: string, text: string, hosts: KnownHosts): ProductionAccess[] {
  const settings = /\.(ya?ml|json)$/i.test(file) ? parseSettings(text) : undefined
  if (settings !== undefined) return accessInSettings(settings, hosts).flatMap(({ found }) => found)

  const lines = text.split('\n').filter((line) => !COMMENT.test(line))
  if (CODE_FILE.test(file)) {
    const known = PAGE_FILE.test(file) ? { ...hosts, ofProduction: [] } : hosts
    return lines.flatMap((line) => line.match(URL_IN_CODE) ?? []).flatMap((url) => accessInValue('', url, known))
  }

  return lines.flatMap((line) => {
    const [, name = '', value = line] = SETTING_LINE.exec(line.trimEnd()) ?? []
    return accessInValue(name, value.replaceAll(VARIABLE_REFERENCE, '${$1}'), hosts)
  })
}

/** @returns undefined if the text is not YAML or JSON */
export function parseSettings(text: string): unknown {
  return tryOr(() => new DataFile(text, 'settings.yaml').value ?? undefined, undefined)
}

/** Lists the env files in a folder that an app would load by itself. */
export function loadedFilesIn(folder: string): string[] {
  return LOADED_FILES.filter((name) => existsSync(join(folder, name)))
}

/** Lists the env files that a build on a node gets. */
export async function committedEnvFiles(folder: string): Promise<string[]> {
  const names = loadedFilesIn(folder)
  if (names.length === 0 || !isInCheckout(folder)) return []

  const committed = await git(folder, 'ls-files', '--', ...names).catch(() => names.join('\n'))
  return names.filter((name) => committed.split('\n').includes(name))
}

/**
 * Lists the env files that a Dockerfile copies into its image, relative to the context.
 * @param others the absolute paths of env files that apps do not load by themselves
 */
export async function copiedEnvFiles(
  cli: CliContext,
  context: string,
  dockerfile: string,
  others: readonly string[],
): Promise<string[]> {
  const inside = others.filter((path) => isWithin(path, context) && existsSync(path))
  const names = [
    ...new Set([...loadedFilesIn(context), ...inside.map((path) => relative(context, path).replaceAll(sep, '/'))]),
  ]
  if (names.length === 0) return []

  const sources = copySources((await textOf(cli, dockerfile)) ?? '')
  const { isIgnored } = await contextRules(context, dockerfile)
  const copied = names.filter((name) => copiesPath(sources, name) && !isIgnored(name))
  if (copied.length === 0) return []

  const leftOut = await privateContextFiles(context, dockerfile, sources)
  return copied.filter((name) => !leftOut.includes(name))
}
