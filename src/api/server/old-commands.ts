import type { IncomingHttpHeaders } from 'node:http'
import { CliError, type ErrorCode } from '../../base/errors.ts'
import { isBelowFloor, oldCommandRefusal, VERSION_HEADER } from '../../base/version-floor.ts'

/** The errors for a route or a field that this release does not know. */
const UNKNOWN_REQUEST: readonly ErrorCode[] = [
  'P2P_HTTP_NOT_FOUND',
  'P2P_HTTP_METHOD_NOT_ALLOWED',
  'P2P_HTTP_BODY_INVALID',
]

/**
 * Refuses a `p2p` command that states a version below the floor. Other clients state none, and are never refused.
 * @throws {CliError} P2P_CLI_RELEASE_UNSUPPORTED
 */
export function requireSupportedCommand({ [VERSION_HEADER]: version }: IncomingHttpHeaders): void {
  if (typeof version !== 'string' || !isBelowFloor(version)) return
  throw new CliError('P2P_CLI_RELEASE_UNSUPPORTED', oldCommandRefusal(`Your CLI is version ${version.slice(0, 64)}`))
}

/**
 * Returns a line to add to an error, if the request may be one that only a command below the floor sends. The commands up to 3.20 state no
 * version and send the same headers, so nothing else tells them apart.
 */
export function oldCommandHint(headers: IncomingHttpHeaders, code: ErrorCode): string {
  const isCommand = headers.accept?.endsWith('application/json, application/problem+json') && !headers['user-agent']
  if (!isCommand || VERSION_HEADER in headers || !UNKNOWN_REQUEST.includes(code)) return ''
  return `\n${oldCommandRefusal('Your CLI may be older than 3.20')}`
}
