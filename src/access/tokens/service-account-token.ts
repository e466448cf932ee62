import { toBase64Url } from '../../base/binary/bytes.ts'
import { RpcError } from '../../base/errors.ts'
import type { Principal } from '../../base/cluster/identity.ts'
import type { ServiceAccountRecord } from '../../base/cluster/member.ts'
import type { Random } from '../../base/random.ts'
import { hashOfCredential } from './operator-credential.ts'

const SECRET_BYTES = 32
const PREFIX = 'P2PP1-'

/** Returns a new service account token: `P2PP1-` followed by 256 random bits in base64url. It is valid until the account is removed or reset. */
export function newServiceAccountToken(random: Random): string {
  return PREFIX + toBase64Url(random.bytes(SECRET_BYTES))
}

export function isServiceAccountToken(token: string): boolean {
  return token.startsWith(PREFIX)
}

export function accountWith(
  token: string,
  accounts: readonly ServiceAccountRecord[],
): ServiceAccountRecord | undefined {
  const hash = hashOfCredential(token)
  return accounts.find((account) => account.hash === hash)
}

/**
 * Returns the service account that owns a token.
 * @param programs the service accounts that the coordinators currently publish
 * @throws {RpcError} P2P_AUTH_TOKEN_INVALID if no account has the token; P2P_RPC_ACCESS_DENIED if its rights were introduced by a newer
 * release
 */
export function serviceAccountOf(
  token: string,
  programs: readonly ServiceAccountRecord[],
): Principal & { kind: 'person' } {
  const program = accountWith(token, programs)
  if (!program) {
    throw new RpcError(
      'P2P_AUTH_TOKEN_INVALID',
      'No service account in this cluster has this token. The account may have been removed or reset. List accounts with "p2p users list"',
    )
  }
  const { name, rights, isLimited } = program
  switch (rights) {
    case 'viewer':
    case 'operator':
      return { kind: 'person', name, role: rights }
    case 'metrics':
    case 'deploy':
    case 'previews':
    case 'agent':
      return { kind: 'person', name, role: 'viewer', rights, ...(isLimited && { isLimited }) }
    default:
      throw new RpcError(
        'P2P_RPC_ACCESS_DENIED',
        `This node does not support the "${rights}" rights. Upgrade the node`,
        {
          name,
        },
      )
  }
}
