import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { messageOf, usageError } from '../../../base/errors.ts'
import type { CliContext } from '../../context.ts'
import { LeaderFinder } from '../leader-finder.ts'
import type { Login } from './login-file.ts'
import { coordinatorOf, type NameFlags } from './sign-in-by-name.ts'

/** Expiry time for service account tokens, which never expire. Infinity is not used because JSON cannot represent it. */
const NEVER_MS = Number.MAX_SAFE_INTEGER

/**
 * Signs in as a service account, with a token from `p2p users add NAME --program …`.
 * @throws {CliError} P2P_CLI_USAGE, P2P_CLI_UNREACHABLE; {PkiError} P2P_PKI_UNTRUSTED_COORDINATOR; any error from the coordinator
 */
export async function signInByToken(
  cli: CliContext,
  url: string | undefined,
  flags: Pick<NameFlags, 'caFile' | 'fingerprint'> & { tokenFile: string; profile: string },
): Promise<Login> {
  const accessToken = readToken(cli, flags.tokenFile)
  const place = await coordinatorOf(cli, url, flags)
  return tokenLogin(new LeaderFinder(cli, { url: place.url, profile: flags.profile }), { ...place, accessToken })
}

/** Asks the coordinator whose token this is. */
export async function tokenLogin(
  finder: LeaderFinder,
  target: { url: string; caCertificate: string; accessToken: string },
): Promise<Login> {
  const { name, role, program } = await finder.call(target, 'GET /auth/session')
  const { cluster } = await finder.call(target, 'GET /api/status')
  return {
    url: target.url,
    cluster,
    ca_certificate: target.caCertificate,
    access_token: target.accessToken,
    expires_at_ms: NEVER_MS,
    role,
    name,
    is_program: true,
    ...(program && { program }),
    credential_file: '',
    credential_url: target.url,
  }
}

export function isServiceAccountToken(text: string): boolean {
  return /^P2PP1-[\w-]+$/.test(text)
}

function readToken(cli: CliContext, file: string): string {
  let text: string
  try {
    text = readFileSync(resolve(cli.workingDirectory, file), 'utf8').trim()
  } catch (error) {
    throw usageError(`Cannot read --token-file ${file}: ${messageOf(error)}`)
  }
  if (isServiceAccountToken(text)) return text
  throw usageError(
    `${file} does not contain a service account token. An admin can create one with: p2p users add NAME --program viewer`,
  )
}
