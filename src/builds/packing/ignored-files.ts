import { messageOf } from '../../base/errors.ts'
import { firstNames } from '../../base/text/first-names.ts'
import { git, isInCheckout } from './git.ts'

/** Folders of dependencies and build output. Everything inside them counts too. */
const BUILT_FOLDER =
  /(^|\/)(node_modules|vendor|\.?venv|site-packages|\.bundle|deps|[^/]+\.(egg|dist)-info|dist|_?build|out|target|bin|obj|_site|\.(next|nuxt|output|svelte-kit|astro|prisma)|_*generated_*|static(files|_root)|assets|packs|bundles)(\/|$)/
/** Folders that are build output if git ignores them entirely, but that otherwise also hold uploads and dumps. */
const WHOLLY_BUILT_FOLDER = /(^|\/)(public|static|lib|css|js|gen|vite)$/
const BUILT_FILE =
  /\.([cm]?js|css|map|wasm|jar|war|class|so|dll|dylib|node|exe|pyc|mo)$|(^|\/)(mix-manifest|webpack-stats)\.json$|_pb2(_grpc)?\.py$/
const LOCAL_SETTINGS = /(^|[/._-])(local|secrets?|credentials|config|env|keys?)\b[^/]*\.[cm]?js$/
const NAMES_SHOWN_MAX = 8

/** The files and folders that git ignores and that a service is unlikely to need, such as dumps, logs and keys. */
export interface IgnoredFiles {
  paths: ReadonlySet<string>
  /** Why git could not list them. */
  failure?: string
}

/** @param needed text that names files which the service needs, such as its commands */
export async function ignoredFiles(folder: string, needed: readonly string[]): Promise<IgnoredFiles> {
  if (!isInCheckout(folder)) return { paths: new Set() }
  const words = wordsOf(needed)
  const isNeeded = (path: string): boolean => words.some((word) => word === path || word.startsWith(`${path}/`))
  const isBuilt = (path: string): boolean =>
    BUILT_FOLDER.test(path) || WHOLLY_BUILT_FOLDER.test(path) || (BUILT_FILE.test(path) && !LOCAL_SETTINGS.test(path))
  try {
    // A folder that is itself ignored, such as `dist`, is build output.
    if (await git(folder, 'check-ignore', '.').catch(() => '')) return { paths: new Set() }
    const listed = await git(folder, 'ls-files', '-z', '--others', '--ignored', '--exclude-standard', '--directory')
    const entries = listed.split('\0').filter((entry) => entry !== '')
    // Git lists a folder too if it merely contains nothing but ignored files, and then also lists those files.
    const paths = entries
      .filter((entry, index) => !(entry.endsWith('/') && entries[index + 1]?.startsWith(entry)))
      .map((entry) => entry.replace(/\/$/, '').normalize('NFC'))
    return { paths: new Set(paths.filter((path) => !isBuilt(path) && !isNeeded(path))) }
  } catch (error) {
    return { paths: new Set(), failure: messageOf(error) }
  }
}

/** Splits commands into words that may be paths within the folder. */
export function wordsOf(commands: readonly string[]): string[] {
  return commands
    .flatMap((command) => command.split(/[\s"'=;&|<>()]+/))
    .map((word) => word.replace(/^(\.|\{folder\})\//, '').replace(/\/$/, ''))
    .filter((word) => word !== '')
}

/** @param packed those of the ignored files and folders that are in the bundle */
export function ignoredNotes({ failure }: IgnoredFiles, packed: readonly string[] = []): string[] {
  if (failure !== undefined)
    return [`Warning: any files that git ignores are packed, because git cannot list them: ${failure}`]
  if (packed.length === 0) return []
  return [
    `Warning: git ignores ${firstNames(packed, NAMES_SHOWN_MAX)}, which will be copied to every node that runs the service. Exclude a file with "files": ["!${packed[0]}"] in manifest.json, or confirm it with "files": [".", "${packed[0]}"]`,
  ]
}
