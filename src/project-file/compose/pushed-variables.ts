/* A repository lacks the `.env` of its Compose file, so a push takes those variables from the project's secrets. */
import { lstat, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { usageError } from '../../base/errors.ts'
import type { PushVariables } from '../../pushes/contract/repository.ts'
import { plain } from '../../client/terminal/style.ts'
import { LOGIN_SECRET } from '../../builds/registry/registry-login.ts'

/**
 * Adds the variables' names to the folder's `.env` while Compose reads it, for services with `env_file: .env`. For a name without a value,
 * Compose looks into its environment, so no secret is written to disk.
 */
export async function withDotEnv<T>(
  folder: string,
  { values, inherited = [] }: PushVariables,
  read: () => Promise<T>,
): Promise<T> {
  const path = join(folder, '.env')
  const found = await lstat(path).catch(() => undefined)
  const names = Object.keys(values).filter((name) => name !== LOGIN_SECRET)
  if (names.length === 0 || found?.isFile() === false) return read()
  const committed = found && (await readFile(path))
  // A committed default would otherwise win over the project's value.
  const assigned: string[] = committed?.toString().match(/(?<=^(?:export )?)\w+/gm) ?? []
  const added = names.filter((name) => !inherited.includes(name) || assigned.includes(name))
  await writeFile(path, `\n${added.join('\n')}\n`, { flag: 'a' })
  try {
    return await read()
  } finally {
    await (committed ? writeFile(path, committed) : rm(path))
  }
}

/**
 * Nobody reads the warnings of a push, and an empty password would replace the real one.
 * @param warnings Compose's error output
 * @throws {CliError} P2P_CLI_USAGE if the file uses a variable that has no value and no default
 */
export function requireVariables(file: string, variables: PushVariables, warnings: string): void {
  const names = new Set([...warnings.matchAll(/The \\?"(\w+)\\?" variable is not set/g)].map(([, name]) => name))
  if (names.size === 0) return
  const fix = `Store the values with ${importCommand(variables)}. For one that may be empty, write \${NAME:-}`
  throw usageError(`${plain(file)} uses variables that are not set: ${[...names].join(', ')}. ${fix}`)
}

export function missingFileAdvice(variables: PushVariables): string {
  return `A push has only committed files, and a .env with the variables from ${importCommand(variables)}`
}

function importCommand({ prefix }: PushVariables): string {
  return `"p2p secrets import ${prefix} .env --compose"`
}
