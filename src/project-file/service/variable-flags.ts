import { usageError } from '../../base/errors.ts'
import { VARIABLE_NAME, VARIABLE_NAME_RULE } from '../../base/text/variables.ts'
import type { CliContext } from '../../client/context.ts'
import { plain } from '../../client/terminal/style.ts'
import { readEnvFile } from './env-file.ts'
import { asFlag } from '../../deploy/contract/setting-text.ts'
import type { NameOf } from './spec-keys.ts'
import { parseEnvFile } from '../../base/text/env-file.ts'

export interface VariableFlags {
  env?: string[] | undefined
  envFile?: string[] | undefined
  unsetEnv?: string[] | undefined
}

/**
 * Returns the `env` of a deploy request, or undefined if no flag mentions a variable. Later files override earlier files, and `--env` and
 * `--unset-env` override all files.
 * @throws {CliError} P2P_CLI_USAGE; the message never contains a value
 */
export async function variablesOf(cli: CliContext, flags: VariableFlags): ReturnType<typeof mergeVariables> {
  return mergeVariables(cli, flags.envFile, assignmentsOf(flags), asFlag)
}

/** Parses `--env` and `--unset-env`. */
export function assignmentsOf({ env = [], unsetEnv = [] }: VariableFlags): Record<string, string | null> {
  const provided = [...env.map(assignmentOf), ...unsetEnv.map(removalOf)]
  for (const [i, [name]] of provided.entries()) {
    if (provided.findIndex(([other]) => other === name) < i) throw usageError(`The variable ${name} is specified twice`)
  }
  return Object.fromEntries<string | null>(provided)
}

/** Reads the env files in order, then applies the variables that were given directly. */
export async function mergeVariables(
  cli: CliContext,
  envFile: readonly string[] = [],
  provided: Readonly<Record<string, string | null>> = {},
  nameOf: NameOf,
): Promise<Record<string, string | null> | undefined> {
  if (envFile.length + Object.keys(provided).length === 0) return undefined
  const found = new Map<string, { value: string | null; place: string }>()
  const set = (name: string, value: string | null, place: string): void => {
    const earlier = found.get(name)
    if (earlier && earlier.value !== value)
      cli.stderr.write(`${plain(`${name}: ${place} overrides ${earlier.place}`)}\n`)
    found.set(name, { value, place })
  }
  for (const file of envFile) {
    const variables = parseEnvFile(await readEnvFile(cli, file, `${nameOf('env-file')} ${file}`), file)
    // Node.js reads the --env-file itself first, unless it is started with "--", so a pipe may already be empty.
    if (variables.length === 0)
      throw usageError(`${file} contains no variables. If it is a pipe, use a regular file instead`)
    for (const { name, value, line } of variables) set(name, value, `${file}:${line}`)
  }
  for (const [name, value] of Object.entries(provided)) set(name, value, value === null ? '--unset-env' : nameOf('env'))
  return Object.fromEntries([...found].map(([name, { value }]) => [name, value]))
}

/**
 * Removes `PORT` and `HOST` if they come from a file, and says so. Most env files contain them for local development, but the node chooses the
 * address of a web app.
 */
export function withoutListenAddress(
  cli: CliContext,
  variables: Readonly<Record<string, string | null>>,
  provided: Readonly<Record<string, unknown>> = {},
): Record<string, string | null> {
  const skipped = ['PORT', 'HOST'].filter(
    (name) => typeof variables[name] === 'string' && !Object.hasOwn(provided, name),
  )
  if (skipped.length > 0) {
    cli.stderr.write(`Skipped ${skipped.join(' and ')} in the env file: the node chooses where the app listens\n`)
  }
  return Object.fromEntries(Object.entries(variables).filter(([name]) => !skipped.includes(name)))
}

function assignmentOf(text: string): [name: string, value: string] {
  const at = text.indexOf('=')
  if (at < 0) throw usageError('Invalid variable: expected NAME=value, or NAME= for an empty value')
  const name = text.slice(0, at)
  if (!VARIABLE_NAME.test(name)) throw usageError(`Invalid variable "${name}": the name ${VARIABLE_NAME_RULE}`)
  return [name, text.slice(at + 1)]
}

function removalOf(name: string): [name: string, value: null] {
  if (VARIABLE_NAME.test(name)) return [name, null]
  throw usageError(`Cannot unset "${name.replace(/=.*/s, '=…')}": expected only the name of a variable`)
}
