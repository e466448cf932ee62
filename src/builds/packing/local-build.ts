import type { Manifest } from '../../service/index.ts'
import type { NativePackage } from '../../bundles/archive/native-code.ts'
import { type PackedFile, readable } from '../../bundles/archive/packed-file.ts'
import { commandTexts } from '../detect/project.ts'

/** A folder that was installed and built on the user's machine, and what was packed of it. */
export interface LocalBuild {
  folder: string
  manifest: Manifest
  files: readonly PackedFile[]
  native: readonly NativePackage[]
  /** The service's variables. */
  variables: Readonly<Record<string, string>>
  /** The variables of the user's shell. */
  environment: Readonly<Record<string, string | undefined>>
  /** Returns the nodes that may run the service. It is called only if they matter. */
  nodes(): Promise<readonly TargetNode[]>
}

export type PackedFolder = Pick<LocalBuild, 'folder' | 'manifest' | 'files'>

export interface TargetNode {
  nodeId: string
  platform?: string | undefined
  runtimes?: Readonly<Record<string, string>> | undefined
}

/** Sentences have no final full stop. */
export interface BuildFinding {
  problem: string
  /** How to fix it by hand. It begins in lower case. */
  fix: string
  /** Set if the service cannot work. */
  isFatal?: boolean
  /** Set if this is common for a service that works, so that it is a note instead of a warning. */
  isUsual?: boolean
  /** Set if building on a node would not fix it. */
  remainsWithBuild?: boolean
}

const TEXT_BYTES_MAX = 16 * 1_024 * 1_024

/** Whether a program's commands start Node.js. Other apps have a package.json only to build their assets. */
export function runsNode({ folder, manifest }: PackedFolder): boolean {
  const commands = commandTexts(folder, manifest).join('\n')
  return (
    manifest.exec !== undefined && /(?<![\w.-])(node|npm|npx|yarn|pnpm|tsx|next)(?![\w.-])|node_modules/.test(commands)
  )
}

export function isOwnFile({ path }: PackedFile): boolean {
  return !/(^|\/)(node_modules|site-packages|vendor)\//.test(path)
}

/** Yields the text of each file, except for very large ones. */
export async function* textsOf(files: readonly PackedFile[]): AsyncGenerator<string> {
  for (const file of files) if (file.sizeBytes <= TEXT_BYTES_MAX) yield await readable(file).text()
}

const IMPORT = /\b(?:require\s*\(|from|import\s*\(?)\s*["'`]((?:@[\w.-]+\/)?\w[\w.-]*)["'`/]/g
const NOT_SERVED = /\.config\.\w+$|\.d\.ts$|(^|\/)(tests?|scripts|tools)\/|(^|\/)(build|gulpfile)\.\w+$/

/** Returns the packages that the service's own code imports. */
export async function importedPackages({ files }: PackedFolder): Promise<Set<string>> {
  const code = files.filter(
    (file) => isOwnFile(file) && /\.[cm]?[jt]sx?$/.test(file.path) && !NOT_SERVED.test(file.path),
  )
  const names = new Set<string>()
  for await (const source of textsOf(code)) for (const [, name = ''] of source.matchAll(IMPORT)) names.add(name)
  return names
}
