import { statSync } from 'node:fs'
import { resolve } from 'node:path'
import { usageError } from '../../base/errors.ts'
import type { CliContext } from '../../client/context.ts'

export function isFolder(cli: CliContext, path: string): boolean {
  return statSync(resolve(cli.workingDirectory, path), { throwIfNoEntry: false })?.isDirectory() === true
}

/** Whether the path names a YAML file, which can only be a Compose file. */
export function isComposeFile(cli: CliContext, path: string): boolean {
  return /\.ya?ml$/i.test(path) && !isFolder(cli, path)
}

/** Returns the command's argument, or `.` with `--image`. @throws {CliError} P2P_CLI_USAGE unless exactly one of them is given */
export function targetOf(target: string | undefined, { image }: { image?: string }): string {
  if ((target === undefined) !== (image === undefined)) return target ?? '.'
  const problem = target === undefined ? 'Missing argument' : `--image cannot be combined with "${target}"`
  throw usageError(
    `${problem}: specify a folder, a Compose file or --image NAME${target === undefined ? ', or create a p2p.yaml with p2p init --from .' : ''}`,
  )
}

/** @throws {CliError} P2P_CLI_USAGE */
export function requireFolder(cli: CliContext, path: string): void {
  if (isFolder(cli, path)) return
  throw usageError(
    `Directory "${path}" not found. Specify the directory that contains the service's main.ts or manifest.json`,
  )
}
