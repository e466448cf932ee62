import { readFileSync, realpathSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { silentLogger } from '../../base/logging/log.ts'
import type { NodePaths } from '../../base/system/node-paths.ts'
import { type Manifest, requestedPermissions } from '../../service/definition/manifest.ts'
import { GrantedFolders } from './granted-folders.ts'
import { followLinks } from './granted-path.ts'
import { isVenv } from './program-installation.ts'
import { mountOf, type SandboxView, sandboxView } from './sandbox-view.ts'
import { ownNodeFiles, servicePath } from './service-path.ts'
import { restrictedSystemPaths, statsOf } from './system-paths.ts'
import { findCommand } from './system-tools.ts'

const FILE_ERROR =
  /no such file|not found|ENOENT|EACCES|EROFS|permission denied|read-only file|does not exist|can(?:no|')t open|nonexistent/i
const ABSOLUTE_PATH = /(?<![\w./:}])\/[^\s'"`\u2018\u2019\u201c\u201d:,;()<>[\]\\]+/g
/** A grant for one of these would expose the files of other programs, or of the node. */
const TOO_WIDE = /^\/(var(\/(lib|log|cache|opt|spool|local))?|home(\/[^/]+)?|root|run|opt|usr\/local)?\/?$/
const PATHS_PER_LINE_MAX = 4
const SCRIPT_BYTES_MAX = 64 * 1024

/** If the line is an error about a path that the sandbox hides, returns advice that names the grant. */
export function hiddenPathAdvice(view: SandboxView, line: string): string | undefined {
  if (!FILE_ERROR.test(line)) return undefined
  const named = line.match(ABSOLUTE_PATH)?.slice(0, PATHS_PER_LINE_MAX) ?? []
  const path = named.map((each) => hiddenPart(view, each)).find(Boolean)
  return (
    path &&
    `the sandbox hides ${path}. Add it to permissions.read in manifest.json and deploy with --grant read=${path}, or use permissions.write and --grant write=${path} to change it. In p2p.yaml, "grant" alone is enough`
  )
}

/** Returns the path, its venv, or the directory in which it would be created, if that exists on the machine but not in the sandbox. */
function hiddenPart({ mounts }: SandboxView, path: string): string | undefined {
  const existing = [path, dirname(path)].find((each) => statsOf(each))
  if (existing === undefined || TOO_WIDE.test(existing)) return undefined
  const { real } = followLinks(existing)
  const mount = mountOf(mounts, real)
  const isHidden = mount === undefined || mount.kind === 'hidden' || (mount.kind === 'scratch' && mount.path !== real)
  if (!isHidden) return undefined
  // A file in a venv's `bin` is useless without the rest.
  return [dirname(existing), dirname(dirname(existing))].find(isVenv) ?? existing
}

/**
 * Returns a function that lists the hidden paths that a program names in its manifest or start script. It cannot know which other paths the
 * program opens.
 */
export async function hiddenPathFinder(
  stateDirectory: string,
  nodePaths: NodePaths,
): Promise<(folder: string, manifest: Manifest) => string[]> {
  const foreign = { ...nodePaths, ...new GrantedFolders(silentLogger, stateDirectory).paths }
  const restricted = await restrictedSystemPaths(false)
  return (path, manifest) => {
    const { exec, env, release, user } = manifest
    if (!exec) return []
    const folder = realpathSync(path)
    const confinement = {
      permissions: requestedPermissions(manifest, folder),
      folder,
      dataDirectory: folder,
      stateDirectory,
      executable: findCommand(exec.command, folder, servicePath()),
      program: ownNodeFiles(),
    }
    const view = sandboxView(confinement, foreign, user === undefined ? restricted : [])
    const scripts = [exec.command, ...exec.args]
      .map((name) => join(folder, name))
      .filter((file) => {
        const found = statsOf(file)
        return found?.isFile() && found.size <= SCRIPT_BYTES_MAX
      })
    const text = [JSON.stringify([exec, env, release]), ...scripts.map((file) => readFileSync(file, 'utf8'))].join('\n')
    return [...new Set(text.match(ABSOLUTE_PATH)?.flatMap((each) => hiddenPart(view, each) ?? []))]
  }
}
