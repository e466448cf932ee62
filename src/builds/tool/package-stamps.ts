/* Notices what a build has done to installed packages, so that the next build gets them as the installation has left them. */
import { lstatSync, readdirSync, readlinkSync } from 'node:fs'

/** Where build tools keep their caches and temporary files. */
const TOOL_FOLDER = /(^|\/)node_modules(\/\.(cache|astro|tmp|vite[\w-]*)(\/|$)|$)/
/** pnpm rewrites this before it runs a script. */
const RUN_STATE = '/.pnpm-workspace-state'

/** A value for each path in some `node_modules` folders, which changes if its file does. */
export type PackageStamps = Record<string, string>

/** @param folders relative to `top`; they need not exist */
export function stampPackages(top: string, folders: readonly string[]): PackageStamps {
  const stamps: PackageStamps = {}
  const visit = (path: string): void => {
    const absolute = `${top}/${path}`
    const stats = lstatSync(absolute, { throwIfNoEntry: false })
    if (!stats) return

    if (stats.isDirectory()) {
      stamps[path] = 'folder'
      for (const name of readdirSync(absolute)) visit(`${path}/${name}`)
    } else if (stats.isSymbolicLink()) stamps[path] = `link ${readlinkSync(absolute)}`
    // The change time would also change with the number of hard links, which pnpm creates.
    else stamps[path] = path.includes(RUN_STATE) ? '' : `${stats.ino} ${stats.size} ${stats.mtimeMs} ${stats.mode}`
  }
  folders.forEach(visit)
  return stamps
}

/** @returns the paths that were added, parents first, or undefined if anything was changed or deleted */
export function addedPaths(before: PackageStamps, after: PackageStamps): string[] | undefined {
  for (const path in before) if (after[path] !== before[path]) return undefined
  return Object.keys(after).filter((path) => before[path] === undefined)
}

/** Whether nothing but the tool that has added this path depends on it. */
export function isToolFile(path: string): boolean {
  return TOOL_FOLDER.test(path)
}
