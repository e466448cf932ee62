import { existsSync, readFileSync, statSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { basename, delimiter, dirname, isAbsolute, join, resolve } from 'node:path'
import { decodeLoosely } from '../../base/text/text-encoding.ts'
import { envValuesIn } from '../../base/text/env-file.ts'
import { P2PError, usageError } from '../../base/errors.ts'
import { detectService } from '../../builds/detect/detect-service.ts'
import type { CliContext } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'
import { isComposeFile, isFolder } from '../service/service-folder.ts'

/** Common keys of a project file's services that Compose does not have. */
const PROJECT_ONLY_KEYS = ['path', 'hosts', 'database', 'bucket', 'cron', 'once', 'env', 'port', 'count', 'uses']

/** In Compose's order of preference. */
export const COMPOSE_NAMES = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml']
export const COMPOSE_OVERRIDE_NAMES = [
  'compose.override.yml',
  'compose.override.yaml',
  'docker-compose.override.yml',
  'docker-compose.override.yaml',
]

/**
 * Returns the Compose files that the argument of `p2p deploy` refers to, and prints each choice that it makes.
 * @param merged the values of `--merge`
 */
export async function findComposeFiles(
  cli: CliContext,
  target: string | undefined,
  merged: readonly string[] = [],
): Promise<string[]> {
  const say = (sentence: string): void => void cli.stderr.write(`${plain(sentence)}\n`)
  if (target !== undefined && isComposeFile(cli, target)) {
    await refuseProjectFile(cli, target)
    const override = overrideOf(cli, target)
    if (override !== undefined && !merged.some((file) => basename(file) === basename(override)))
      say(`${override} is not applied, because you named a file. To apply it, add --merge ${override}`)
    return [target, ...merged]
  }
  const files = isFolder(cli, target ?? '.') ? composeFilesIn(cli, target ?? '.') : []
  if (files.length === 0) return []
  if (target !== undefined && merged.length === 0 && (await isService(resolve(cli.workingDirectory, target)))) {
    say(`${files[0]} is not used, because ${target} is a service itself. To deploy that file instead, name it`)
    return []
  }
  say(`Using ${[...files, ...merged].join(', ')}`)
  return [...files, ...merged]
}

/** Only its name makes a file a project file, so one with another name would get the errors of Compose. @throws {CliError} */
async function refuseProjectFile(cli: CliContext, file: string): Promise<void> {
  const { parseDocument, isMap } = await import('yaml')
  const text = await readFile(resolve(cli.workingDirectory, file)).then(decodeLoosely, () => '')
  const services = parseDocument(text).get('services')
  const definitions = isMap(services) ? services.items.map(({ value }) => value).filter(isMap) : []
  const key = PROJECT_ONLY_KEYS.find((each) => definitions.some((service) => service.has(each)))
  if (key === undefined) return

  const name = join(dirname(file), `p2p.${basename(file)}`)
  throw usageError(
    `${file} has the key "${key}" of a project file, but its name makes it a Compose file. Rename it to p2p.yaml, or to ${name}`,
  )
}

/** Many apps have a Compose file only for development, so an app that has yet to be built counts too. */
async function isService(folder: string): Promise<boolean> {
  if (existsSync(join(folder, 'manifest.json'))) return true
  return detectService(folder, {}).then(
    () => true,
    (error: unknown) => !(error instanceof P2PError && error.details['reason'] === 'no-service'),
  )
}

/** Returns the files that `docker compose up` would read in a folder. Unlike Compose, it does not search the folders above. */
function composeFilesIn(cli: CliContext, folder: string): string[] {
  const dotEnv = firstIn(cli, folder, ['.env'])
  // A Python virtual environment may be called `.env`.
  const path = dotEnv && resolve(cli.workingDirectory, dotEnv)
  const isFile = path !== undefined && statSync(path).isFile()
  const written = isFile && envValuesIn(decodeLoosely(readFileSync(path)))
  const variables = { ...written, ...cli.pushVariables?.values, ...cli.environment }
  const { COMPOSE_FILE: listed, COMPOSE_PATH_SEPARATOR: separator } = variables
  if (listed) return listed.split(separator || delimiter).map((file) => (isAbsolute(file) ? file : join(folder, file)))
  const file = firstIn(cli, folder, COMPOSE_NAMES)
  return file === undefined ? [] : [file, ...[overrideOf(cli, file) ?? []].flat()]
}

/** Returns the file that Compose merges over this one, unless it is given the file's name. */
function overrideOf(cli: CliContext, file: string): string | undefined {
  return COMPOSE_NAMES.includes(basename(file)) ? firstIn(cli, dirname(file), COMPOSE_OVERRIDE_NAMES) : undefined
}

function firstIn({ workingDirectory }: CliContext, folder: string, names: readonly string[]): string | undefined {
  return names.map((name) => join(folder, name)).find((path) => existsSync(resolve(workingDirectory, path)))
}
