import { join, posix } from 'node:path'
import { dependenciesOf, readPackageJson } from '../packing/installed-packages.ts'
import { has } from '../detect/project.ts'
import { runtimesOf } from '../detect/runtime-pins.ts'
import { findSource, isPackageOf } from './source-files.ts'
import { runsBun } from './javascript-commands.ts'

/** Signs of an app that needs no start script: Vite's page, and the settings of Nuxt, Astro and SvelteKit. Libraries may have them too. */
const APP_FILES = ['index.html', 'nuxt.config.ts', 'astro.config.mjs', 'astro.config.ts', 'src/app.html']

export function hasBuildScript(folder: string): boolean {
  const { scripts = {} } = readPackageJson(folder)
  return 'build' in scripts || 'heroku-postbuild' in scripts
}

/** Whether a folder has packages to install, something to build, or a runtime that comes with a build. */
export function needsBuild(folder: string): boolean {
  const hasPackages = dependenciesOf(readPackageJson(folder)).length > 0
  const isWorkspace = readPackageJson(folder).workspaces !== undefined || has(folder, 'pnpm-workspace.yaml')
  return (
    hasPackages ||
    isWorkspace ||
    runsBun(folder) ||
    hasBuildScript(folder) ||
    runtimesOf(folder).some((runtime) => runtime !== 'node')
  )
}

/** Lists the packages of a workspace that have a start script, or build a page. @param root a real path */
export async function workspaceApps(root: string): Promise<string[]> {
  if (!has(root, 'pnpm-workspace.yaml') && !readPackageJson(root).workspaces) return []
  const isApp = (folder: string): boolean =>
    readPackageJson(folder).scripts?.['start'] !== undefined ||
    (hasBuildScript(folder) && !('exports' in readPackageJson(folder)) && APP_FILES.some((file) => has(folder, file)))
  return (await findSource(root)).paths
    .filter((path) => path.endsWith('/package.json'))
    .map((path) => posix.dirname(path))
    .filter((path) => isPackageOf(root, path) && isApp(join(root, path)))
}
