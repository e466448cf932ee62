/* Runs the part of a deploy that needs no cluster, so that `p2p test` and `p2p dev` refuse what a deploy would, in the same words. */
import { existsSync, realpathSync } from 'node:fs'
import { dirname, relative, resolve } from 'node:path'
import { CliError, messageOf, P2PError } from '../../base/errors.ts'
import { isWithin } from '../../base/system/is-within.ts'
import { packBundle } from '../../builds/packing/pack-bundle.ts'
import type { CliContext } from '../../client/context.ts'
import { readFileProject, readText } from '../project/file-project.ts'
import { findLocalProject } from '../project/local-project.ts'
import { nameInCluster, parseProjectFile } from '../project/project-file.ts'
import { packDry } from '../service/pack-dry.ts'
import { SpecError } from '../service/spec-keys.ts'
import { defaultName, serviceFolders } from './implicit-file.ts'

/** Why each service cannot be deployed, by its key in the file, or without a file, by its folder. */
export type DeployProblems = Map<string, P2PError>

/**
 * Checks the services in a folder, and those whose folder it is in.
 * @throws {CliError} with the message of `p2p deploy`
 */
export async function checkDeployable(cli: CliContext, folder: string): Promise<void> {
  const real = realpathSync(folder)
  const project = findLocalProject(cli, real)
  const isRelated = (path: string): boolean => isWithin(path, real) || isWithin(real, path)
  const keys = project?.services.flatMap(({ key, keys: { path } }) =>
    path !== undefined && isRelated(resolve(project.folder, path)) ? key : [],
  )

  const problems = project && keys?.length ? await projectProblems(cli, project.file, keys) : await folderProblems(real)
  const [first] = problems.values()
  if (first) throw new CliError(first.code, [...problems.values()].map(messageOf).join('\n'), {}, { cause: first })
}

/**
 * Checks services of a `p2p.yaml` with production's keys.
 * @throws {CliError} P2P_CLI_USAGE if the file itself is refused
 */
export async function projectProblems(cli: CliContext, path: string, keys: readonly string[]): Promise<DeployProblems> {
  const shown = relative(cli.workingDirectory, path)
  const file = parseProjectFile(await readText(path, shown), shown)
  // Production's settings need not be on a developer's computer.
  for (const each of Object.values(file.services)) {
    delete each['env-file']
    if (typeof each.config === 'string' && !existsSync(resolve(dirname(path), each.config))) delete each.config
  }

  const quiet: CliContext = Object.create(cli, { stderr: { value: { write: () => true }, enumerable: true } })
  const { listed = [] } = await readFileProject(quiet, shown, { job: true }, { variant: undefined, file })

  const problems: DeployProblems = new Map()
  for (const [key, each] of Object.entries(file.services).filter(([other]) => keys.includes(other))) {
    const member = listed.find(({ name }) => name === nameInCluster(file.name, key, each))
    await member?.check?.().catch((error: unknown) => {
      if (!(error instanceof P2PError)) throw error
      const place = member.placeOf?.(error instanceof SpecError ? error.key : undefined)
      problems.set(key, new CliError(error.code, `${place}: ${messageOf(error)}`, {}, { cause: error }))
    })
  }
  return problems
}

/** Checks a service without a project, or each in the folder's subfolders. */
export async function folderProblems(root: string): Promise<DeployProblems> {
  const problems: DeployProblems = new Map()
  for (const folder of serviceFolders(root)) {
    // A deploy can take its name from --name.
    const name = defaultName(folder)
    await packDry(folder, (output, options) => packBundle(folder, output, { ...options, name })).catch(
      (error: unknown) => {
        if (!(error instanceof P2PError)) throw error
        problems.set(folder, error)
      },
    )
  }
  return problems
}
