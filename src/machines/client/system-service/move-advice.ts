import { existsSync } from 'node:fs'
import { basename, join, relative, sep } from 'node:path'
import { isWithin } from '../../../base/system/is-within.ts'
import type { NodeConfig } from '../../../config/index.ts'
import { commandLine } from '../../../client/run-tool.ts'

/** Shared system directories, which must never be moved or chowned. */
const SHARED = /^(\/[^/]*|\/(home|Users)\/[^/]+|\/var\/(tmp|lib|root)|\/usr\/local)$/

export function isSharedFolder(folder: string): boolean {
  return SHARED.test(folder)
}

/**
 * Returns instructions for moving one of a node's files or directories to a location that the service can access.
 * @param file absolute path of the config file
 * @param parent the destination directory
 */
export function moveAdvice(
  path: string,
  file: string,
  config: Pick<NodeConfig, 'homeDirectory' | 'stateDirectory' | 'plotFile' | 'servicesDirectory'>,
  parent = existsSync('/srv') ? '/srv' : '/opt',
): string {
  const { homeDirectory: home, stateDirectory, plotFile, servicesDirectory } = config
  const keys = { state_directory: stateDirectory, plot_file: plotFile, services_directory: servicesDirectory }
  const key = Object.entries(keys).find(([, value]) => value === path)?.[0]
  if (key !== undefined && (home === '/' || !isWithin(path, home))) {
    const target = unusedPath(join(parent, `p2p-${basename(path)}`))
    const setting = `${key}: ${target} in ${file}`
    if (!existsSync(path)) return `Set ${setting}`
    return `Move it while the node is stopped (${commandLine(['mv', path, target])}), and set ${setting}`
  }
  const target = unusedPath(join(parent, 'p2p'))
  const parts = [file, ...Object.values(keys)]
    .filter((each) => each !== home && isWithin(each, home) && existsSync(each))
    .map((each) => join(home, relative(home, each).split(sep)[0] as string))
  const move = isSharedFolder(home)
    ? `mkdir -m 755 ${target} && ${commandLine(['mv', ...new Set(parts), target])}`
    : commandLine(['mv', home, target])
  const install = commandLine(['p2p', 'service', 'install', '--config', join(target, relative(home, file))])
  return `Move the node's files while it is stopped (${move}), update any absolute paths in ${basename(file)}, and run: ${install}`
}

/** Returns a path that does not exist yet, because `mv` would nest the source inside an existing directory. */
function unusedPath(desired: string): string {
  let path = desired
  for (let number = 2; existsSync(path); number++) path = `${desired}-${number}`
  return path
}
