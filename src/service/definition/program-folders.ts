import { posix } from 'node:path'

type Variables = Readonly<Record<string, string>> | undefined

/** The fields of a manifest that concern a program's folders. */
interface FolderSettings {
  exec?: { volumes?: Variables; env?: Variables } | undefined
  kind?: string | undefined
  container?: unknown
  env?: Variables
  data?: string | undefined
  scratch?: readonly string[] | undefined
  detectedScratch?: readonly string[] | undefined
}

/** Stands for the home folder in `exec.volumes`. */
export const HOME_PATH = '~'

/** A file in a bundle that only stands for its folder, and is not copied into a volume or scratch folder. */
export const EMPTY_FOLDER_MARK = '.p2p-folder'

export const FOLDER_PATH_RULE = "must be a subfolder of the program's folder, such as public/uploads"

/** Returns a subfolder of the program's folder in its shortest form, or undefined if the text names anything else. */
export function subfolderOf(text: string): string | undefined {
  const path = posix.normalize(text.replace(/^\{folder\}\//, '')).replace(/\/$/, '')
  const isOutside = /^$|^[/~$]|^\.$|[\\:{\p{Cc}]/u.test(path) || text.split('/').includes('..')
  return isOutside ? undefined : path
}

/** Whether a path in the program's folder is inside another. */
export function isInside(path: string, folder: string): boolean {
  return path.startsWith(`${folder}/`)
}

/** Returns the scratch folders that the user or detection has chosen. */
export function scratchOf({ scratch, detectedScratch }: FolderSettings): string[] {
  return (scratch ?? detectedScratch ?? []).flatMap((path) => subfolderOf(path) ?? [])
}

/** Explains why a volume cannot be where it is. The program could replace a mount point inside a writable folder with a link. */
export function nestingProblem(volumePaths: readonly string[], scratch: readonly string[]): string | undefined {
  for (const [index, path] of volumePaths.entries()) {
    const others = [...volumePaths.toSpliced(index, 1), ...scratch]
    const outer = others.find((other) => path === other || isInside(path, other))
    if (outer === path) return `${path} is listed twice as a volume or scratch folder; remove one`
    if (outer !== undefined) return `the volume at ${path} is inside ${outer}, which is writable itself; remove one`
  }
  return undefined
}

/** Whether a service's files may be in the home that its node gives it, and are not declared disposable. @param env its deployment's variables */
export function keepsOwnHome(
  { exec, kind = 'process', container, env: own, data }: FolderSettings,
  env?: Variables,
): boolean {
  const isElsewhere = (exec?.volumes?.[HOME_PATH] ?? { ...exec?.env, ...own, ...env }['HOME']) !== undefined
  const hasHome = exec !== undefined || (kind === 'process' && !container)
  return hasHome && data !== 'ephemeral' && !isElsewhere
}
