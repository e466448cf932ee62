/* Finds the other half of an app whose root is only its frontend, or only its API. */
import { basename, join } from 'node:path'
import { partsBelow } from '../../../builds/detect/app-facts.ts'
import { dependencyNames } from '../../../builds/detect/dependencies.ts'
import { startsPreview } from '../../../builds/detect/node-apps.ts'
import { imageLayout } from '../../../builds/detect/image-layout.ts'
import { text } from '../../../builds/detect/project.ts'
import { runtimesOf } from '../../../builds/detect/runtime-pins.ts'
import { readPackageJson } from '../../../builds/packing/installed-packages.ts'
import type { Draft } from '../proposal.ts'
import { nginxRules, proxyRules } from './dev-proxies.ts'
import { apiVariables, frontendKind, servedFolder } from './read-frontend.ts'

const API_FOLDER = /(^|[_-])(api|server|back-?end)$/i
/** With these, the server renders the pages, and the other folder only holds their scripts. */
const RENDERS_PAGES = /inertia|django-vite|webpack-loader|flask-vite|vite_rails/

/** Lists the subfolders that need a service beside that of the root. */
export async function findCounterparts(folder: string, root: Draft): Promise<string[]> {
  const { scripts = {} } = readPackageJson(folder)
  const ownSteps = [scripts['build'], scripts['heroku-postbuild'], text(folder, root.dockerfile ?? '')].join('\n')
  const parts = partsBelow(folder).filter((path) => !new RegExp(`\\b${RegExp.escape(path)}\\b`).test(ownSteps))
  if (parts.length === 0) return []

  if (root.buildsSite || frontendKind(folder) !== undefined)
    return parts.filter((path) => API_FOLDER.test(basename(path)) && !scripts['start']?.includes(path))
  if (dependencyNames(folder).some((name) => RENDERS_PAGES.test(name))) return []

  // The build of a Node.js server includes the frontend that it serves.
  const served = runtimesOf(folder).includes('node') && (await servedFolder(folder, parts))
  return parts.filter((path) => path !== served && declaresApi(join(folder, path), folder))
}

function declaresApi(folder: string, root: string): boolean {
  return frontendKind(folder) !== undefined && proxyRules(folder).length + apiVariables(folder, root).length > 0
}

/** Finds why a static frontend's Dockerfile works only in development or in Compose. @returns a clause */
export function frontendImageProblem(folder: string, dockerfile: string): string | undefined {
  if (frontendKind(folder) !== 'static') return undefined

  const { startup, base, steps } = imageLayout(folder, dockerfile)
  if (/\b(npm|yarn|pnpm)( run)? start\b/.test(startup) && startsPreview(folder) && !/\bbuild\b/.test(steps))
    return 'it starts a server for development'

  const rule = nginxRules(folder).find(({ target = '' }) => /^https?:\/\/(?!localhost)[\w-]+([:/]|$)/.test(target))
  return rule && base.includes('nginx') ? `${rule.file} forwards ${rule.path} to a container by its name` : undefined
}
