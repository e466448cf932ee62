import { join, posix } from 'node:path'
import type { BuildCommand } from '../../bundles/contract/build.ts'
import { pathFrom } from '../workspaces/repository.ts'
import { javascript } from './javascript-commands.ts'
import { type BuildSourceFiles, packageSource } from './source-files.ts'
import type { BuildCommands } from './toolchain.ts'

/** Returns the commands for the JavaScript package in `source.folder`, whose lock file may be below the source's root. */
export function packageCommands(source: BuildSourceFiles): BuildCommands | undefined {
  const own = packageSource(source)
  const commands = javascript(own, join(own.root, own.folder))
  if (!commands || own.root === source.root) return commands

  const prefix = pathFrom(source.root, own.root)
  const moved = (command: BuildCommand): BuildCommand => ({ ...command, folder: posix.join(prefix, command.folder) })
  return { ...commands, install: commands.install.map(moved), build: commands.build.map(moved) }
}
