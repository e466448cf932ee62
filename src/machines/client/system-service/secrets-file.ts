import { existsSync, readFileSync } from 'node:fs'
import { decodeLoosely } from '../../../base/text/text-encoding.ts'
import { CliError } from '../../../base/errors.ts'
import { type Environment, NODE_SECRETS } from '../../../config/index.ts'

/** Returns the names of the node secrets that are set in the environment. */
export function secretNames(environment: Environment): string[] {
  return NODE_SECRETS.filter((name) => environment[name])
}

/**
 * Returns the systemd environment file with these secrets merged in. Other lines are preserved.
 * @throws {CliError} P2P_CLI_USAGE if a secret contains a control character
 */
export function secretsFileWith(environment: Environment, path: string): string {
  const names = secretNames(environment)
  const text = existsSync(path) ? decodeLoosely(readFileSync(path)) : ''
  const lines = text.split('\n').filter((line) => line.trim() !== '')
  const retained = lines.filter((line) => !names.includes((line.split('=')[0] as string).trim()))
  return [...retained, ...names.map((name) => lineOf(name, environment[name] as string))]
    .map((line) => `${line}\n`)
    .join('')
}

function lineOf(name: string, value: string): string {
  if (/\p{Cc}/u.test(value))
    throw new CliError('P2P_CLI_USAGE', `${name} contains a control character, which a system service cannot accept`)
  return `${name}="${value.replace(/["\\$`]/g, '\\$&')}"`
}
