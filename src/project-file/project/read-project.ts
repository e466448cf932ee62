import { existsSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { usageError } from '../../base/errors.ts'
import type { CliContext } from '../../client/context.ts'
import { findComposeFiles } from '../compose/find-compose-files.ts'
import { isComposeFile } from '../service/service-folder.ts'
import type { ProjectFlags } from './project-flags.ts'
import type { Project } from './project.ts'

/** Matches `p2p.yaml` and variants such as `p2p.production.yml`. Any other YAML file is a Compose file. */
const PROJECT_FILE = /^p2p(\..+)?\.ya?ml$/i

/**
 * Reads the project that the argument of `p2p deploy` or `p2p plan` refers to.
 * @returns undefined if it refers to a single service
 * @throws {CliError} P2P_CLI_USAGE naming every problem of the file
 */
export async function readProject(
  cli: CliContext,
  target: string | undefined,
  flags: ProjectFlags,
): Promise<Project | undefined> {
  if (flags.preview !== undefined && flags.environment !== undefined)
    throw usageError('--preview always applies the environment "preview". Remove --environment')
  const file = flags.image === undefined ? projectFileOf(cli, target) : undefined
  if (file !== undefined) return (await import('./file-project.ts')).readFileProject(cli, file, flags)
  const [first, ...others] = flags.image === undefined ? await findComposeFiles(cli, target, flags.merge) : []
  if (first !== undefined)
    return (await import('../compose/compose-project.ts')).readComposeProject(cli, [first, ...others], flags)
  if (flags.merge) throw usageError('--merge requires a Compose file')
  if (flags.prune) throw usageError('--prune requires a p2p.yaml or a Compose file')
  if (flags.environment !== undefined) throw usageError('--environment requires a p2p.yaml or a Compose file')
  if (flags.preview !== undefined) throw usageError('--preview requires a p2p.yaml or a Compose file')
  return undefined
}

/** Returns the p2p.yaml that the argument refers to, if any. */
export function projectFileOf(cli: CliContext, target = '.'): string | undefined {
  if (isComposeFile(cli, target)) return PROJECT_FILE.test(basename(target)) ? target : undefined
  return ['p2p.yaml', 'p2p.yml']
    .map((name) => join(target, name))
    .find((path) => existsSync(resolve(cli.workingDirectory, path)))
}
