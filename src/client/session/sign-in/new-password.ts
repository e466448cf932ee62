import { usageError } from '../../../base/errors.ts'
import type { CliContext } from '../../context.ts'
import { askNewSecret, askSecret } from '../../prompt.ts'
import { readSecretFrom } from '../../read-secret.ts'

/** Environment variable with a user's password, for scripts. */
const VARIABLE = 'P2P_USER_PASSWORD'

/**
 * Reads a user's password from `--password-fd`, P2P_USER_PASSWORD or a prompt, in that order. Never reads it from an argument.
 * @param isNew whether to prompt twice
 * @throws {CliError} P2P_CLI_USAGE if it is empty or unreadable, or there is no terminal
 */
export async function userPassword(
  cli: CliContext,
  question: string,
  { descriptor, isNew }: { descriptor: number | undefined; isNew: boolean },
): Promise<string> {
  const password = await readPassword(cli, question, { descriptor, isNew })
  if (password === '') throw usageError('The password is empty')
  return password
}

async function readPassword(
  cli: CliContext,
  question: string,
  { descriptor, isNew }: { descriptor: number | undefined; isNew: boolean },
): Promise<string> {
  if (descriptor !== undefined) return readSecretFrom(cli, descriptor, '--password-fd')
  const provided = cli.environment[VARIABLE]
  if (provided !== undefined) return provided
  if (!cli.input.isTTY) {
    throw usageError(`Cannot prompt for a password without a terminal. Use --password-fd N or ${VARIABLE}`)
  }
  return (isNew ? askNewSecret : askSecret)(cli, question)
}
