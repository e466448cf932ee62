import { join, posix } from 'node:path'
import { isWithin } from '../../base/system/is-within.ts'
import type { BuildCommand } from '../../bundles/contract/build.ts'
import { readPackageJson } from '../packing/installed-packages.ts'
import { npmSiblings } from '../workspaces/npm-packages.ts'
import { pathFrom } from '../workspaces/repository.ts'
import { javascript } from './javascript-commands.ts'
import { type BuildSourceFiles, isPackageOf, packageSource } from './source-files.ts'
import type { BuildCommands } from './toolchain.ts'

/** Returns the commands for the JavaScript package in `source.folder`, and for the packages that it links. */
export function packageCommands(source: BuildSourceFiles): BuildCommands | undefined {
  const own = ownCommands(source)
  if (!own) return undefined

  // Yarn and pnpm copy a linked package when they install it, so it has to be built by then.
  const linked = linkedFolders(source, source.folder, new Set([source.folder])).flatMap((folder) => {
    const { install = [], build = [] } = ownCommands({ ...source, folder }) ?? {}
    return [...install, ...build]
  })
  return { ...own, install: [...linked, ...own.install] }
}

/** Lists the linked packages that need commands of their own, each after those that it links. */
function linkedFolders(source: BuildSourceFiles, folder: string, seen: Set<string>): string[] {
  const { root, paths } = source
  const workspace = packageSource({ ...source, folder }).root

  return npmSiblings(join(root, folder)).flatMap((written) => {
    const path = pathFrom(root, join(root, folder, written))
    if (seen.has(path) || !paths.includes(`${path}/package.json`)) return []
    seen.add(path)

    // The package manager installs the packages within its own folder, and a workspace's members are built with it.
    const absolute = join(root, path)
    const { main } = readPackageJson(absolute)
    const isUnbuilt = main !== undefined && !paths.some((each) => each.startsWith(posix.join(path, main)))
    const isCovered =
      isWithin(absolute, workspace) && (!isUnbuilt || isPackageOf(workspace, pathFrom(workspace, absolute)))
    return isCovered ? [] : [...linkedFolders(source, path, seen), path]
  })
}

/** Returns the commands for the JavaScript package in `source.folder`, whose lock file may be below the source's root. */
function ownCommands(source: BuildSourceFiles): BuildCommands | undefined {
  const own = packageSource(source)
  const commands = javascript(own, join(own.root, own.folder))
  if (!commands || own.root === source.root) return commands

  const prefix = pathFrom(source.root, own.root)
  const moved = (command: BuildCommand): BuildCommand => ({ ...command, folder: posix.join(prefix, command.folder) })
  return { ...commands, install: commands.install.map(moved), build: commands.build.map(moved) }
}
