import { join, posix } from 'node:path'
import { dependencyNames } from '../detect/dependencies.ts'
import { dockerfileOf } from '../detect/detect-service.ts'
import { procfileOf } from '../detect/procfile.ts'
import { has, isRunnable, names } from '../detect/project.ts'
import { pythonApp } from '../detect/python-apps.ts'
import { settingOf } from '../detect/settings-files.ts'
import { uvWorkspaceOf } from './local-files.ts'

/** Lists the members of a uv workspace that are web apps, unless its root is an app itself. */
export function uvWorkspaceApps(root: string): string[] {
  const members = settingOf(root, 'pyproject.toml', 'tool.uv.workspace.members')
  if (!Array.isArray(members) || has(root, 'Procfile') || dockerfileOf(root) !== undefined) return []
  if (dependencyNames(root).length > 0 && isRunnable(pythonApp(root))) return []

  const isApp = (folder: string): boolean =>
    uvWorkspaceOf(folder) === root && (procfileOf(folder).has('web') || isRunnable(pythonApp(folder)))
  const parents = new Set(members.map((pattern) => posix.dirname(String(pattern))))
  return [...parents]
    .flatMap((parent) => names(root, parent).map((name) => posix.join(parent, name)))
    .filter((path) => isApp(join(root, path)))
}
