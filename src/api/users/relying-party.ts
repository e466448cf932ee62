import type { IncomingHttpHeaders } from 'node:http'
import { isIP } from 'node:net'
import { RpcError } from '../../base/errors.ts'
import { originOf } from '../auth/session-cookie.ts'
import type { RelyingParty } from '../../access/sign-in/passkeys.ts'

/**
 * Returns the relying party for the address that a request was sent to.
 * @throws {RpcError} P2P_AUTH_PASSKEY_ADDRESS if the address is not a hostname, which browsers require for passkeys
 */
export function relyingPartyOf(headers: IncomingHttpHeaders): RelyingParty {
  const url = URL.parse(originOf(headers) ?? '')
  if (url && canHavePasskeys(url.hostname)) return { id: url.hostname, origin: url.origin }
  throw new RpcError(
    'P2P_AUTH_PASSKEY_ADDRESS',
    `Passkeys require a hostname, and ${url?.host ?? 'this address'} is not one. Open the dashboard using this machine's hostname or localhost`,
  )
}

/** Whether browsers allow passkeys here, which requires a hostname rather than an IP address. */
export function canHavePasskeys(host: string): boolean {
  return host !== '' && isIP(host.replace(/^\[|\]$/g, '')) === 0
}
