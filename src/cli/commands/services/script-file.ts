import { readFile, realpath, stat } from 'node:fs/promises'
import { basename, dirname, relative, resolve, sep } from 'node:path'
import { messageOf, usageError } from '../../../base/errors.ts'
import { isWithin } from '../../../base/system/is-within.ts'
import type { CliContext } from '../../../client/context.ts'
import { findLocalProject } from '../../../project-file/project/local-project.ts'
import { type Script, SCRIPT_BYTES_MAX, SCRIPT_FILE } from '../../../runtime/contract/script.ts'

/** Reads the file of `p2p exec --script`. @throws {CliError} P2P_CLI_USAGE */
export async function readScript(cli: CliContext, shown: string, service: string): Promise<Script> {
  if (!SCRIPT_FILE.test(shown))
    throw usageError(`--script ${shown}: expected a file that ends in .ts, .tsx, .js, .mjs or .py`)

  try {
    const file = await realpath(resolve(cli.workingDirectory, shown))
    if ((await stat(file)).size > SCRIPT_BYTES_MAX)
      throw new Error(`it is larger than ${SCRIPT_BYTES_MAX / 1_024} KiB. Pipe its data to it instead`)

    // The text must keep every byte, so that the digest in the audit log is that of the file.
    const source = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(await readFile(file))
    return { ...(await placeOf(cli, file, service)), source }
  } catch (error) {
    throw usageError(`Cannot read ${shown}: ${messageOf(error)}`)
  }
}

/** A script that is not in the service's project counts as a file in the service's folder. */
async function placeOf(cli: CliContext, file: string, service: string): Promise<Omit<Script, 'source'>> {
  const project = findLocalProject(cli, dirname(file))
  // An environment or a preview has its name between those of the project and the service.
  const listed = project?.services
    .filter(({ key, nameInCluster }) => service === nameInCluster || service.endsWith(`-${key}`))
    .sort((a, b) => b.key.length - a.key.length)[0]
  if (!project || listed?.keys.path === undefined) return { path: basename(file), folder: '' }

  const folder = await realpath(resolve(project.folder, listed.keys.path))
  let top = project.folder
  while (!isWithin(folder, top) && top !== dirname(top)) top = dirname(top)
  const fromTop = (path: string): string => relative(top, path).split(sep).join('/')
  return { path: fromTop(file), folder: fromTop(folder) }
}
