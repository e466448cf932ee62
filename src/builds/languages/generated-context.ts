/*
 * Selects the files for a generated Dockerfile. A .dockerignore was written for another Dockerfile, which may copy only
 * a finished JAR, so it does not say what this build needs. It still says which files should not leave the machine.
 */
import { lstatSync } from 'node:fs'
import { join, posix } from 'node:path'
import { fileOnDisk, readable } from '../../bundles/archive/packed-file.ts'
import { credentialIn } from '../../service/index.ts'
import { has, text } from '../detect/project.ts'
import { contextRules } from '../packing/build-context.ts'
import { git, isInCheckout } from '../packing/git.ts'
import { isLfsPointer } from '../packing/incomplete-checkout.ts'
import { innerTarget } from '../tool/links.ts'
import { type BuildSourceFiles, findSource, sourceWithSiblings } from '../tool/source-files.ts'
import { findSiblings } from '../workspaces/siblings.ts'

/** The last line of an inline Dockerfile whose files come from {@link generatedContext}. */
export const GENERATED_MARK = '# p2p: generated for this folder\n'

export interface GeneratedContext extends BuildSourceFiles {
  /** The files that a .dockerignore lists, and that may be private. */
  withheld: string[]
}

interface IgnoredFile {
  /** The folder of the .dockerignore, to which `path` is relative. */
  folder: string
  path: string
  /** The pattern that excludes it. */
  rule: string
  /** Undefined if git tracks no files here. */
  isTracked: boolean | undefined
}

const BUILD_FILE =
  /(^|\/)(pom\.xml|(package|composer|tsconfig)[\w.-]*\.json|(pnpm-\w+|sqlc)\.ya?ml|pyproject\.toml|requirements[\w-]*\.txt|gradle-wrapper\.\w+|[\w-]+\.lock)$/
const CODE =
  /\.(go|java|kts?|py|rb|php|[cm]?[jt]sx?|vue|svelte|s?css|\w*html|templ|tmpl|erb|twig|jte|svg|png)$|(migrations?|quer(y|ies)|changelog)\//
const SETTINGS = /\.(json|ya?ml|toml|ini|conf|cfg|properties|xml|txt|csv|sql|php)$|(settings|config)\.py$/
const PRIVATE_WORD =
  /(^|[/._-])(secrets?|credentials?|passwords?|tokens?|private|local|keys?|certs?|backups?|dumps?)([/._-]|$)/i
const PRIVATE_KIND =
  /\.(env(\.[\w.]+)?|pem|key|p12|pfx|jks|keystore|tfvars|htpasswd|db|sqlite3?|dump|bak|log|sql\.gz)$/i
/** What a developer's own runs and builds leave behind. */
const LOCAL_FOLDER = /^(target|build|dist|tmp|env|logs?|coverage|vendor|\w*data|media|uploads|instance)\//

/** @param folder a real path */
export async function generatedContext(folder: string): Promise<GeneratedContext> {
  // An image installs only the app's own JavaScript packages, unless they include some of a workspace.
  const needsWorkspace = text(folder, 'package.json').includes('"workspace:')
  const source = await (needsWorkspace ? findSource(folder) : sourceWithSiblings(folder, findSiblings(folder)))

  const withheld = await withheldByIgnoreFiles(source)
  return { ...source, paths: source.paths.filter((path) => !withheld.has(path)), withheld: [...withheld] }
}

/** Returns the files that any .dockerignore of a source lists, and that may be private. */
export async function withheldByIgnoreFiles(source: BuildSourceFiles): Promise<Set<string>> {
  const withIgnoreFile = source.paths.flatMap((path) => /^(.*)\/\.(docker|container)ignore$/.exec(path)?.[1] ?? [])
  const withheld = new Set<string>()
  for (const place of new Set(['', source.folder, ...withIgnoreFile])) {
    for (const path of await withheldIn(source, place)) withheld.add(path)
  }
  return withheld
}

async function withheldIn({ root, paths }: BuildSourceFiles, place: string): Promise<string[]> {
  const folder = join(root, place)
  const { ruleFor } = await contextRules(folder, join(folder, 'Dockerfile'))
  const ignored = paths.flatMap((inRoot) => {
    const path = posix.relative(place, inRoot)
    const rule = path.startsWith('../') ? undefined : ruleFor(path)
    return rule === undefined ? [] : { folder, path, rule }
  })
  if (ignored.length === 0) return []

  const listed = isInCheckout(folder) ? await git(folder, 'ls-files', '-z', '--recurse-submodules') : ''
  const tracked = listed === '' ? undefined : new Set(listed.split('\0'))

  const withheld: string[] = []
  for (const file of ignored) {
    const path = posix.join(place, file.path)
    const isPrivate = looksPrivate({ ...file, isTracked: tracked?.has(file.path) })
    if (isPrivate || (await hasUnwantedContent(root, path))) withheld.push(path)
  }
  return withheld
}

function looksPrivate({ folder, path, rule, isTracked }: IgnoredFile): boolean {
  if (!isTracked && LOCAL_FOLDER.test(path)) return true
  if (PRIVATE_WORD.test(rule)) return true
  if (BUILD_FILE.test(path)) return false

  const isNamed = posix.basename(rule) === posix.basename(path)
  if (isNamed && SETTINGS.test(path)) return true

  // A PHP site without a public folder would serve the file.
  const isCatchAll = /^[*/]+$/.test(rule)
  if (!isCatchAll && has(folder, 'index.php')) return true
  if (CODE.test(path)) return false

  // Java's resources were part of the JAR that the other Dockerfile copies.
  const isResource = path.includes('src/main/') && (isCatchAll || /(^|\/)src[/*]*$/.test(rule))
  if (isResource) return false

  return PRIVATE_KIND.test(path) || PRIVATE_WORD.test(path) || (isTracked === false && !isCatchAll)
}

/** Whether a file holds a credential, or would make the deploy fail. */
async function hasUnwantedContent(root: string, path: string): Promise<boolean> {
  const stats = lstatSync(join(root, path))
  if (!stats.isFile()) return innerTarget(root, path) === undefined

  const file = fileOnDisk(path, join(root, path), stats)
  return isLfsPointer(file) || (await credentialIn(readable(file))) !== undefined
}
