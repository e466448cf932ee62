import { existsSync, readFileSync, realpathSync } from 'node:fs'
import { basename, dirname, join, relative, resolve } from 'node:path'
import { decodeText } from '../../base/text/text-encoding.ts'
import { usesSdk } from '../../builds/detect/detect-service.ts'
import type { CliContext } from '../../client/context.ts'
import { nameInCluster, parseProjectFile } from './project-file.ts'
import { projectFileOf } from './read-project.ts'
import type { ServiceKeys } from './service-keys.ts'

/** A `p2p.yaml` as the commands for development see it. Nothing is packed, and no cluster is asked. */
export interface LocalProject {
  name: string
  /** The folder of the file, with symlinks resolved. */
  folder: string
  /** The absolute path of the file. */
  file: string
  services: LocalService[]
  /** The environment that has been applied. */
  environment: string | undefined
  environments: readonly string[]
}

export interface LocalService {
  key: string
  nameInCluster: string
  /** Set if it is written with the SDK, and is not a job: its folder, with symlinks resolved. */
  sdkFolder: string | undefined
  keys: ServiceKeys
}

/**
 * Reads the `p2p.yaml` in a folder, or else the nearest one above it in the same repository.
 * @throws {CliError} P2P_CLI_USAGE with the file, line and fix of every problem
 */
export function findLocalProject(cli: CliContext, start: string, environment?: string): LocalProject | undefined {
  for (let folder = start; ; folder = dirname(folder)) {
    const file = projectFileOf(cli, folder)
    if (file !== undefined) return readLocalProject(cli, resolve(cli.workingDirectory, file), environment)
    if (folder === dirname(folder) || existsSync(join(folder, '.git'))) return undefined
  }
}

function readLocalProject(cli: CliContext, path: string, environment: string | undefined): LocalProject {
  const file = parseProjectFile(decodeText(readFileSync(path)), relative(cli.workingDirectory, path), environment)
  const folder = realpathSync(dirname(path))

  const services = Object.entries(file.services).map(([key, keys]): LocalService => {
    const name = nameInCluster(file.name, key, keys)
    return { key, nameInCluster: name, sdkFolder: sdkFolderOf(folder, keys), keys }
  })
  return {
    name: file.name,
    folder,
    file: join(folder, basename(path)),
    services,
    environment,
    environments: file.environments,
  }
}

function sdkFolderOf(root: string, { path, command, exec, container, cron, once }: ServiceKeys): string | undefined {
  if (path === undefined || command !== undefined || exec || container) return undefined
  // A job does its work when it starts.
  if (cron !== undefined || once) return undefined

  const folder = resolve(root, path)
  return usesSdk(folder) ? realpathSync(folder) : undefined
}
